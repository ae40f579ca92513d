"""Kafka's own programs, from the jars that install.sh has fetched."""

import os
import subprocess

TOOLS = "org.apache.kafka.tools."


def command(built, main, *arguments):
    # They live for seconds: the second compiler would only take the brokers' CPU.
    return ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", os.path.join(built, "jars", "*"), main, *arguments]


def tool(built, name, address, *arguments, code=0):
    """What a tool printed that ended with this exit code."""
    words = command(built, TOOLS + name, "--bootstrap-server", address, *arguments)
    done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
    if done.returncode != code:
        raise AssertionError(f"{name} {' '.join(arguments)} exited {done.returncode}: {' '.join(done.stdout.split())[:400]}")
    return done.stdout
