"""What the measurements in this folder share: the binary, the machine, a broker as a child process, and how figures are printed.

Standard library only. A measurement cleans up whatever ends it: its broker is killed and its data removed.
"""

import argparse
import contextlib
import datetime
import json
import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
MIB = 1 << 20
GIB = 1 << 30
READY = "ready BROKERS="


def arguments(about, **numbers):
    """Parses the options that every measurement has, and its own numbers with their defaults."""
    parser = argparse.ArgumentParser(description=about)
    parser.add_argument("--binary", help="ringlog to measure [default: a release build of this tree]")
    parser.add_argument("--data", default=os.path.join(ROOT, "perf", "data"), help="where data goes; on a real disk")
    for name, default in numbers.items():
        parser.add_argument("--" + name.replace("_", "-"), type=type(default), default=default, help=f"[default: {default}]")
    options = parser.parse_args()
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
