"""What the measurements in this folder share: the binary, the machine, a broker as a child process, and how figures are printed.

Standard library only. A measurement cleans up whatever ends it: its broker is killed and its data removed.
"""

import argparse
import base64
import contextlib
import datetime
import json
import math
import os
import platform
import random
import shutil
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
import zlib

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
MIB = 1 << 20
GIB = 1 << 30
READY = "ready BROKERS="
READY_SECONDS_MAX = 120
# A small produce request and its answer.
ROUND_TRIPS, REQUEST_BYTES, ANSWER_BYTES = 20_000, 1_150, 60


def arguments(about, broker=True, **numbers):
    """Parses the options that every measurement has, and its own numbers with their defaults."""
    parser = argparse.ArgumentParser(description=about)
    parser.add_argument("--binary", help="ringlog to measure [default: a release build of this tree]" if broker else "not used: no broker runs")
    parser.add_argument("--data", default=os.path.join(ROOT, "perf", "data"), help="where data goes; on a real disk")
    for name, default in numbers.items():
        parser.add_argument("--" + name.replace("_", "-"), type=type(default), default=default, help=f"[default: {default}]")
    options = parser.parse_args()
    if broker:
        options.binary = options.binary or build()
    os.makedirs(options.data, exist_ok=True)
    return options


def build():
    subprocess.run(["cargo", "build", "--release", "--locked", "-q", "-p", "ringlog"], cwd=ROOT, check=True)
    return os.path.join(os.environ.get("CARGO_TARGET_DIR", os.path.join(ROOT, "target")), "release", "ringlog")


def refuse(sentence):
    print(sentence, file=sys.stderr)
    sys.exit(3)


def selected(choices: dict, names: str, flag: str) -> list:
    """The choices for a comma-separated list of names, or for `all`."""
    keys = list(choices) if names == "all" else names.split(",")
    if unknown := [key for key in keys if key not in choices]:
        refuse(f"unknown value {unknown[0]!r} for {flag}; choose from {', '.join(choices)}")
    return [choices[key] for key in keys]


def needs_room(directory, count):
    free = shutil.disk_usage(directory).free
    if free < count + 2 * GIB:
        refuse(f"{directory} has {free / GIB:.1f} GiB free and this needs {count / GIB:.1f} GiB and 2 more: choose another disk with --data")


@contextlib.contextmanager
def scratch(parent):
    """A directory that is gone afterwards."""
    path = tempfile.mkdtemp(prefix="measure-", dir=parent)
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)


def _first(path, default="unknown"):
    try:
        with open(path, encoding="utf-8") as file:
            return file.read().strip() or default
    except OSError:
        return default


def machine(directory):
    """One paragraph on what this ran on."""
    cpu = next((l.split(":", 1)[1].strip() for l in _first("/proc/cpuinfo", "").splitlines() if l.startswith("model name")), "unknown")
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    device, filesystem, cache = "unknown", "unknown", "unknown"
    number = os.stat(directory).st_dev
    number = f"{os.major(number)}:{os.minor(number)}"
    for line in _first("/proc/self/mountinfo", "").splitlines():
        left, right = line.split(" - ", 1)
        if left.split()[2] == number:
            filesystem, device = right.split()[:2]
    for queue in (f"/sys/dev/block/{number}/queue", f"/sys/dev/block/{number}/../queue"):
        cache = _first(f"{queue}/write_cache", cache)
    commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
    return (
        f"date     {datetime.datetime.now(datetime.timezone.utc):%Y-%m-%d %H:%M} UTC, commit {commit or 'unknown'}\n"
        f"machine  {cpu}, {os.cpu_count()} CPUs, {memory / GIB:.0f} GiB, Linux {platform.release()}\n"
        f"disk     {device} ({filesystem}, write cache: {cache})\n"
        f"load     {os.getloadavg()[0]:.2f} over the last minute before the start"
    )


def head(title, options, durability):
    print(f"== {title}\n{machine(options.data)}\nmode     {durability}", flush=True)


def summary(values, unit, digits=1):
    ordered = sorted(values)
    text = f"median {statistics.median(ordered):.{digits}f} {unit}"
    return f"{text} of {len(ordered)} ({ordered[0]:.{digits}f} to {ordered[-1]:.{digits}f})"


# Fewer pairs carry no interval; the draws of a bootstrap and their seed.
PAIRS_MIN, DRAWS, SEED = 5, 10_000, 1


def times(pairs):
    """How many times the second of a pair is the first: the median over pairs with its 95 % interval, and the same in words."""
    ratios = sorted(second / first for first, second in pairs)
    middle = statistics.median(ratios)
    if len(ratios) < PAIRS_MIN:
        return middle, f"{middle:.2f} of {len(ratios)} pairs ({ratios[0]:.2f} to {ratios[-1]:.2f}); an interval needs {PAIRS_MIN}"
    chance = random.Random(SEED)
    drawn = sorted(statistics.median(chance.choices(ratios, k=len(ratios))) for _ in range(DRAWS))
    low, high = drawn[int(DRAWS * 0.025)], drawn[int(DRAWS * 0.975) - 1]
    return middle, f"{middle:.2f} ({low:.2f} to {high:.2f}, 95 % over {len(ratios)} pairs)"


def round_trip_us():
    """µs of a request and an answer over loopback between processes on CPUs 0 and 1, p50."""
    listener = socket.create_server(("127.0.0.1", 0))
    child = os.fork()
    if child == 0:
        os.sched_setaffinity(0, {0})
        peer, _ = listener.accept()
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        request, answer = bytearray(REQUEST_BYTES), bytes(ANSWER_BYTES)
        while peer.recv_into(request):
            peer.send(answer)
        os._exit(0)
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {1})
    try:
        with listener, socket.create_connection(listener.getsockname()) as stream:
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            request, answer, times = bytes(REQUEST_BYTES), bytearray(ANSWER_BYTES), []
            for _ in range(ROUND_TRIPS):
                began = time.monotonic_ns()
                stream.send(request)
                stream.recv_into(answer)
                times.append(time.monotonic_ns() - began)
    finally:
        os.sched_setaffinity(0, before)
        os.waitpid(child, 0)
    return statistics.median(times) / 1000


def histogram(encoded):
    """Values and how often each was counted, from a histogram as interval logs have it (HdrHistogram, V2, compressed)."""
    packed = base64.b64decode(encoded)
    data = zlib.decompress(packed[8:])
    digits, lowest = struct.unpack_from(">iq", data, 12)
    half = 1 << (math.ceil(math.log2(2 * 10**digits)) - 1)
    unit, counts, index, at = int(math.log2(lowest)), {}, 0, 40
    while at < len(data):
        word, shift = 0, 0
        while True:
            byte, at = data[at], at + 1
            # The ninth byte has eight bits.
            word |= (byte if shift == 56 else byte & 127) << shift
            shift += 7
            if byte < 128 or shift > 56:
                break
        count = (word >> 1) ^ -(word & 1)
        if count < 0:
            index -= count
            continue
        if count:
            bucket, rest = (0, index) if index < 2 * half else (index // half - 1, index % half + half)
            counts[rest << (bucket + unit)] = count
        index += 1
    return counts


def median_between(before, after):
    """The median of what a histogram counted between two looks at it."""
    new = sorted((value, count - before.get(value, 0)) for value, count in after.items())
    left = sum(count for _, count in new) / 2
    for value, count in new:
        left -= count
        if left <= 0:
            return value
    raise ValueError("nothing was counted in between")


class Broker:
    """`ringlog serve` on a directory. `ready_s` is the time from its start to its ready line."""

    def __init__(self, binary, data, *arguments):
        command = [binary, "serve", "--data", data, "--listen", "127.0.0.1:0", *arguments]
        self.log_path = data.split(",")[0].rstrip("/") + ".log"
        with open(self.log_path, "ab") as log:
            began = time.monotonic()
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True)
            line = self.process.stdout.readline()
            self.ready_s = time.monotonic() - began
        if not line.startswith(READY):
            self.kill()
            raise RuntimeError(f"the broker said {line!r}: {_first(self.log_path)[-500:]}")
        self.address = line[len(READY) :].split()[0]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        self.process.stdout.close()

    def bytes_read(self, counter="read_bytes"):
        """Bytes that it has caused to be read from the disk; as `rchar`, that it has read by plain calls."""
        lines = _first(f"/proc/{self.process.pid}/io", "").splitlines()
        return next((int(l.split()[1]) for l in lines if l.startswith(f"{counter}:")), 0)

    def said(self, message):
        """The last log record with this message, as a dictionary; empty if there is none."""
        found = {}
        for line in _first(self.log_path, "").splitlines():
            with contextlib.suppress(ValueError):
                record = json.loads(line)
                fields = record.get("fields", record)
                if fields.get("message") == message:
                    found = fields
        return found


def ask(binary, brokers, *arguments):
    """What a command of `ringlog` printed that went well."""
    command = [binary, *arguments, "--brokers", brokers]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} exited {done.returncode}: {(done.stderr or done.stdout)[-500:]}")
    return done.stdout


def bench(binary, data, *arguments):
    """Runs `ringlog bench` with a broker of its own; its report.json. Every verdict but `valid` is printed."""
    with scratch(data) as place:
        command = [binary, "bench", "--json", "--out", os.path.join(place, "out"), "--data", os.path.join(place, "broker"), *arguments]
        run = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        try:
            report = json.loads(run.stdout)
        except ValueError:
            raise RuntimeError(f"{' '.join(command)} exited {run.returncode}: {run.stderr[-800:]}") from None
    if report["verdict"] != "valid":
        print(f"note     {report['workload']}: {report['verdict']}: {'; '.join(report['validity']['reasons'])}", flush=True)
    return report


def main(measure):
    """Runs a measurement so that a signal cleans up as an error does."""

    def stop(number, _):
        raise SystemExit(128 + number)

    signal.signal(signal.SIGTERM, stop)
    try:
        measure()
    except KeyboardInterrupt:
        sys.exit(130)
