"""Loads of `ringlog bench` on brokers that run already, and two sides that take turns."""

import json
import subprocess
import time


def start_load(options, place, brokers, *arguments, seconds=None, read_back=False):
    command = [options.binary, "bench", "--json", "--out", f"{place}/out-{time.monotonic_ns()}", "--brokers", brokers]
    command += ["--duration", f"{seconds or options.seconds}s", "--warmup", f"{options.warmup_ms}ms", *arguments]
    command += [] if "--idempotence" in arguments else ["--idempotence=false"]
    command += [] if read_back else ["--no-read-back"]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def report_of(load):
    said, wrong = load.communicate()
    try:
        return json.loads(said)
    except ValueError:
        raise RuntimeError(f"{' '.join(load.args)} exited {load.returncode}: {wrong[-800:]}") from None


def in_turns(rounds, *sides):
    """Pairs of what two sides gave, A B B A …"""
    for number in range(rounds):
        first = sides[0]() if number % 2 == 0 else None
        second = sides[1]()
        yield (sides[0]() if first is None else first), second


def steady(rate):
    """A load that leaves the brokers time: each record is a request."""
    return ("--mode", "produce", "--partitions", "16", "--producers", "4", "--record-size", "1KiB", "--rate", str(rate), "--linger", "0")


def response_us(report, percentile):
    response = report["produce"]["response_us"]
    if response[percentile] is None:
        raise RuntimeError(f"{response['count']} records are too few for {percentile}: raise --seconds or --rate")
    return response[percentile]
