"""Kafka's group tools print the same on Ringlog as on Kafka: transcript.py BINARY SCRATCH BUILT [--record HOST:PORT]

`--record` rewrites kafka.txt from a new single-node Kafka.
"""

import argparse
import difflib
import re
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(1, str(HERE.parent))

import jvm
from broker import Broker
from verdict import check

EXPECTED = HERE / "kafka.txt"
SETTINGS = [f"group.{kind}.{bound}heartbeat.interval.ms=500" for kind in ("share", "streams") for bound in ("", "min.")]
MASKS = (
    (r"^(\t.*|exit 0)$", ""),
    (r" +", " "),
    (r"127\.0\.0\.1:\d+ \(\d+\)", "<coordinator>"),
    (r"[0-9a-f-]{36}", "<process>"),
    (r"[\w-]{22}(?= /| <process>)", "<member>"),
    # Each broker words its own error messages.
    (r"(GroupIdNotFoundException|ControllerIdNotRegisteredException): .*", r"\1"),
)


def normalized(output):
    for pattern, replacement in MASKS:
        output = re.sub(pattern, replacement, output, flags=re.MULTILINE)
    return [line.strip() for line in output.splitlines() if line.strip()]


def transcript(built, address, folder):
    command = jvm.command(built, HERE / "GroupTools.java", address, f"{folder}/state")
    try:
        output = subprocess.run(command, stdout=subprocess.PIPE, timeout=300, check=False).stdout
    except subprocess.TimeoutExpired as timeout:
        output = (timeout.stdout or b"") + b"\ntimed out"
    return normalized(output.decode())


def compare(binary, built, folder):
    broker = Broker(binary, f"{folder}/data", settings=SETTINGS)
    try:
        broker.start()
        lines = transcript(built, broker.address, folder)
    finally:
        broker.kill()
    differences = list(difflib.unified_diff(EXPECTED.read_text().splitlines(), lines, "Kafka", "Ringlog", lineterm=""))
    assert not differences, "\n     ".join(["the output differs", *differences])


def main():
    parser = argparse.ArgumentParser()
    for name in ("binary", "scratch", "built"):
        parser.add_argument(name)
    parser.add_argument("--record", metavar="HOST:PORT")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=arguments.scratch) as folder:
        if arguments.record:
            EXPECTED.write_text("\n".join(transcript(arguments.built, arguments.record, folder)) + "\n")
            return 0
        return 0 if check("group_tools", lambda: compare(arguments.binary, arguments.built, folder)) else 1


if __name__ == "__main__":
    sys.exit(main())
