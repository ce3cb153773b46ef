"""ZooKeeper's server, its Java client and Curator, from Debian's packages. The tests' own programs are in `java/`."""

import glob
import os
from pathlib import Path

from harness.sandbox import ROOT, needs, run, sh, write
from harness.servers import Server

SOURCES = ROOT / "tests/deployments/java"
ZKCLI = "/usr/share/zookeeper/bin/zkCli.sh"
ZOOKEEPER_JAR = "/usr/share/java/zookeeper.jar"
CURATOR_JAR = "/usr/share/java/curator-recipes.jar"
# The first option shortens the startup. Without the second, each killed JVM leaves a file behind.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
SYSTEMS = ("ZooKeeper", "quorate")

DIGEST = "org.apache.zookeeper.server.auth.DigestLoginModule required"
KERBEROS = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true"
SASL_PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
JAAS_FLAG = "-Djava.security.auth.login.config="


def classpath(*more: str) -> str:
    """Returns the class path of ZooKeeper's client, with the jars of these names in front."""
    jars = [f"/usr/share/java/{name}.jar" for name in (*more, "slf4j-api", "slf4j-nop", "zookeeper", "zookeeper-jute")]
    return ":".join([*jars, *glob.glob("/usr/share/java/netty-*[a-z].jar")])


def needs_zookeeper() -> None:
    needs("java", *([] if "CLASSPATH" in os.environ else [ZOOKEEPER_JAR]))


def start_zookeeper(server: Server, *flags: str) -> None:
    """Starts ZooKeeper with the configuration of `server`. The variable `CLASSPATH` can select a different release."""
    jars = os.environ.get("CLASSPATH") or classpath("metrics-core", "snappy-java", "commons-io")
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    server.launch(*JAVA, "-Xmx1g", "-cp", jars, "-Dzookeeper.admin.enableServer=false", *flags, main, server.config)


def start_with_flags(server: Server, system: str, flags: str) -> None:
    """Starts one of `SYSTEMS` with flags of the JVM. quorate reads them from the file `java.env`, like ZooKeeper's scripts."""
    write(server.home / "java.env", f'JVMFLAGS="{flags}"')
    if system == "ZooKeeper":
        start_zookeeper(server, *flags.split())
    else:
        server.start()


def curator(source: str) -> list[str | Path]:
    """Returns the command that runs one of the programs that use Curator."""
    return [*JAVA, "-cp", classpath("curator-recipes", "curator-framework", "curator-client", "guava"), SOURCES / source]


def identity(address: str, flags: str) -> str:
    """Returns the identity that the Java client gets with these flags, or an empty string if it cannot log in."""
    if not Path("Login.class").exists():
        run("javac", "-d", ".", "-cp", classpath(), SOURCES / "Login.java")
    # The JVM reads the JAAS file in the encoding of the locale.
    return sh(f"LC_ALL=C.UTF-8 {' '.join(JAVA)} -cp .:{classpath()} {flags} Login {address} || true")


def sasl_identity(port: int, section: str, flags: str = "") -> str:
    """Like `identity`, for a client with this section in its JAAS file."""
    jaas = write("client.jaas", f"Client {{ {section}; }};")
    return identity(f"localhost:{port}", f"{JAAS_FLAG}{jaas} {flags}")


def password_identity(port: int, user: str, password: str) -> str:
    return sasl_identity(port, f'{DIGEST} username="{user}" password="{password}"')
