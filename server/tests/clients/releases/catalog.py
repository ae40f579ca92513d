"""The client releases under test, and how each is installed: catalog.py BUILT [CLIENT | CLIENT-VERSION]..."""

import sys
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(1, str(HERE.parent / "matrix"))

import matrix

VERSIONS = {
    "java": (
        *("2.1.1", "2.2.2", "2.3.1", "2.4.1", "2.5.1", "2.6.3", "2.7.2", "2.8.2"),
        *("3.0.2", "3.1.2", "3.2.3", "3.3.2", "3.4.1", "3.5.2", "3.6.2", "3.7.2", "3.8.1", "3.9.2"),
        *("4.0.2", "4.1.2", "4.2.2", "4.3.2", "4.4.0"),
    ),
    # The confluent-kafka wheel of the same version contains the library.
    "librdkafka": ("1.9.2", "2.3.0", "2.6.1"),
    "sarama": ("1.40.1", "1.43.3", "1.46.3"),
    "kafka-python": ("2.0.2", "2.2.21", "2.3.3"),
}
UNSUPPORTED = {"kafka-python-2.0.2": ("idempotence", "transaction")}
# librdkafka 1.x has no wheels for newer interpreters, and kafka-python 2.0.2 cannot be imported by 3.12.
PYTHON = "3.10"
JVM_FLAGS = ("-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
POM = """<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>ringlog.tests</groupId><artifactId>client-releases</artifactId><version>1</version>
  <build><plugins><plugin>
    <artifactId>maven-dependency-plugin</artifactId><version>3.8.1</version>
    <configuration><artifactItems>{}</artifactItems></configuration>
  </plugin></plugins></build>
</project>
"""
ARTIFACT = "<artifactItem><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></artifactItem>"


@dataclass(frozen=True)
class Release:
    client: str
    version: str

    def __str__(self):
        return f"{self.client}-{self.version}"


def select(names):
    """The releases that the names of clients or releases select. No names select all."""
    releases = [Release(client, version) for client, versions in VERSIONS.items() for version in versions]
    if unknown := set(names) - {*VERSIONS, *map(str, releases)}:
        sys.exit(f"unknown release {', '.join(sorted(unknown))}: choose from {', '.join(map(str, releases))}")
    return [release for release in releases if not names or release.client in names or str(release) in names]


def build(folder, name, commands, sources=()):
    """Runs the commands in the folder, unless they have succeeded before with the same sources."""
    commands = [[str(word) for word in command] for command in commands]
    recipe = folder / f"{name}.commands"
    recipe.write_text(repr(commands))
    plan = {"at": folder, "needs": [command[0] for command in commands], "pinned": [recipe, *sources], "build": commands}
    matrix.build(name, plan, str(folder))


def install_java(folder, versions):
    logging = [("org.slf4j", name, "1.7.36") for name in ("slf4j-api", "slf4j-simple")]
    artifacts = [*logging, *(("org.apache.kafka", "kafka-clients", version) for version in versions)]
    pom, source = folder / "pom.xml", HERE / "Scenarios.java"
    pom.write_text(POM.format("".join(ARTIFACT.format(*artifact) for artifact in artifacts)))
    build(folder, "jars", [["mvn", "--quiet", "--batch-mode", "dependency:copy", f"-DoutputDirectory={folder}"]], [pom])
    javac = ["javac", *(f"-J{flag}" for flag in JVM_FLAGS), "-cp", f"kafka-clients-{versions[0]}.jar", "-d", "classes", source]
    build(folder, "classes", [javac], [source])
    shared = f"{folder}/classes:" + ":".join(f"{folder}/{name}-{version}.jar" for _, name, version in logging)
    return [["java", *JVM_FLAGS, "-cp", f"{shared}:{folder}/kafka-clients-{version}.jar", "Scenarios"] for version in versions]


def install_python(folder, versions, package, program):
    prefix = folder.parent / "python"
    create = ["micromamba", "create", "--quiet", "--yes", "--prefix", prefix, "--channel", "conda-forge", f"python={PYTHON}"]
    build(folder.parent, "python", [create])
    pip = [sys.executable, "-m", "pip", "install", "--upgrade", "--no-compile", "--only-binary=:all:", f"--python-version={PYTHON}"]
    for version in versions:
        build(folder, f"{package}-{version}", [[*pip, "--target", version, f"{package}=={version}"]])
    return [["env", f"PYTHONPATH={folder / version}", prefix / "bin/python", HERE / program] for version in versions]


def install_sarama(folder, versions):
    # Sharing the matrix's dependency versions leaves little but sarama itself to compile.
    sources = [HERE / "sarama.go", *(Path(matrix.HERE, "go", name) for name in ("go.mod", "go.sum"))]
    for version in versions:
        commands = [
            ["cp", *sources, "."],
            ["go", "mod", "edit", f"-require=github.com/IBM/sarama@v{version}"],
            ["go", "build", "-mod=mod", "-o", version, "."],
        ]
        build(folder, f"sarama-{version}", commands, sources)
    return [[folder / version] for version in versions]


INSTALLERS = {
    "java": install_java,
    "librdkafka": lambda folder, versions: install_python(folder, versions, "confluent-kafka", "librdkafka.py"),
    "sarama": install_sarama,
    "kafka-python": lambda folder, versions: install_python(folder, versions, "kafka-python", "kafka_python.py"),
}


def install(built, releases):
    """Returns the command that starts each release's program."""
    commands = {}
    for client, installer in INSTALLERS.items():
        if chosen := [release for release in releases if release.client == client]:
            folder = Path(built, "releases", client).resolve()
            folder.mkdir(parents=True, exist_ok=True)
            commands.update(zip(chosen, installer(folder, [release.version for release in chosen]), strict=True))
    return commands


if __name__ == "__main__":
    install(sys.argv[1], select(sys.argv[2:]))
