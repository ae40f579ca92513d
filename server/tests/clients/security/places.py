"""The arguments of security.py, for every file of this folder."""

import os
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
BINARY, SCRATCH, BUILT = map(os.path.abspath, sys.argv[1:4])
# A folder of its own, since a run begins by removing it.
SCRATCH = os.path.join(SCRATCH, "secured")
JAVA = ["java", "-Xmx768m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def written(name, text):
    """The path of a new file in the scratch folder."""
    path = os.path.join(SCRATCH, name)
    with open(path, "w") as file:
        file.write(text)
    return path


def properties(name, settings):
    return written(name, "".join(f"{key}={value}\n" for key, value in settings.items()))
