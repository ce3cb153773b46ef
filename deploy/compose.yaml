# Three servers on one machine, for clients at localhost:2181, 2182 and 2183. The first start builds the image.
name: quorate

x-server: &server
  image: quorate:latest
  pull_policy: never
  restart: unless-stopped
  environment:
    ZOO_MY_ID: hostname
    ZOO_SERVERS: server.1=zk1:2888:3888;2181 server.2=zk2:2888:3888;2181 server.3=zk3:2888:3888;2181
    ZOO_DATA_LOG_DIR: /data
    # Only the containers of this file reach the port between the servers.
    ZOO_CFG_EXTRA: quorumInsecureTrustedNetwork=true
  healthcheck:
    test: [CMD, quorate, status, /conf/zoo.cfg]
    interval: 5s

services:
  zk1: {<<: *server, build: {context: ..}, hostname: zk1, ports: ["127.0.0.1:2181:2181"], volumes: ["zk1:/data"]}
  zk2: {<<: *server, hostname: zk2, ports: ["127.0.0.1:2182:2181"], volumes: ["zk2:/data"]}
  zk3: {<<: *server, hostname: zk3, ports: ["127.0.0.1:2183:2181"], volumes: ["zk3:/data"]}

volumes:
  zk1:
  zk2:
  zk3:
