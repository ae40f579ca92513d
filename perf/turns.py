"""Loads of `ringlog bench` on brokers that run already, and two sides that take turns."""

import json
import subprocess
import time

import rig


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


def name_invalid(reports, what="windows"):
    invalid = [report for report in reports if report["verdict"] != "valid"]
    if invalid:
        why = "; ".join(invalid[-1]["validity"]["reasons"]) or invalid[-1]["verdict"]
        print(f"note     {len(invalid)} of {len(reports)} {what} are not valid, the last: {why}", flush=True)


def disturbance(count, alone, beside, targets, without="alone"):
    """Prints what something does to producers. Each side gives a report; `targets` says how many times each percentile may be as long."""
    pairs = []
    for pair in in_turns(count, alone, beside):
        pairs.append(pair)
        told = (f"{name} {response_us(pair[0], name):.0f} µs {without}, {response_us(pair[1], name):.0f} beside it" for name in targets)
        print(f"  {'; '.join(told)}", flush=True)
    for name, target in targets.items():
        ratio, words = rig.times([[response_us(report, name) for report in pair] for pair in pairs])
        print(f"{name:9}times that of producers {without}, target at most {target}: {words}: {'reached' if ratio <= target else 'MISSED'}")
    name_invalid([report for pair in pairs for report in pair])
