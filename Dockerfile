# Builds the image from a clone: `docker build --tag quorate .`
# A static program resolves names only with glibc 2.34 or later. Bookworm has 2.36.
FROM docker.io/library/rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN deploy/build.sh --program-only

# Apart from the sources of its files, this stage is deploy/Containerfile.
FROM scratch
COPY --from=build /source/target/image/quorate /usr/bin/quorate
COPY --from=build --chown=1000:1000 /source/target/image/empty /conf
COPY --from=build --chown=1000:1000 /source/target/image/empty /data
COPY --from=build --chown=1000:1000 /source/target/image/empty /datalog
USER 1000:1000
ENV PATH=/usr/bin ZOO_CONF_DIR=/conf
VOLUME ["/data", "/datalog"]
EXPOSE 2181 2888
ENTRYPOINT ["/usr/bin/quorate"]
CMD ["container"]
