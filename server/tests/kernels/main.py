"""Boots each kernel twice: to write records until the power fails, and then to verify them and run the benchmark."""

import argparse
import json
import random
import shutil
import signal
import sys
from functools import partial
from pathlib import Path

from guest import Guest, build_root_disk
from ledger import Ledger
from packages import KERNELS, unpacked_kernel
from power_cut import PowerCut
from verdict import check, same

DISKS = [
    ("ext4", "write back"),
    ("xfs", "write back"),
    ("ext4", "write through"),
    ("xfs", "write through"),
    ("xfs", "hidden write cache"),
]
MANY_SHARDS = 96
FAILED_PRECONDITION = 3
INVALID_RUN = 6


def benchmark(guest):
    same("user and KiB of locked memory", guest.run("as_user 2000 sh -c 'id -u; ulimit -Hl'").split(), ["2000", "8192"])
    # Emulation may make the timings invalid. The records are verified regardless.
    guest.run(
        "as_user 2000 ringlog bench --rate 300 --warmup 1s --duration 2s --set server.ring=io_uring --data bench --out run",
        accepted=(0, INVALID_RUN),
    )
    result = json.loads(guest.run("tr -d ' \\n' <run/report.json"))["check"]
    assert result["verdict"] == "passed" and result["read"] > 0, result
    print(f"  {result['read']} records verified")


def reread(guest, huge_pages):
    """Rereads cached records on loopback. They must be spliced, unless transparent huge pages are off."""
    guest.run(f"echo {huge_pages} >/sys/kernel/mm/transparent_hugepage/enabled")
    # The records exceed the buffer pool, so most of them are read from the cache.
    guest.run(
        "as_user 2000 ringlog bench --workload fetch-hot --preload 32MiB --warmup 200ms --duration 1s"
        f" --set memory.pool_bytes={16 << 20} --set server.ring=io_uring --data bench --out reread-{huge_pages}",
        accepted=(0, INVALID_RUN),
    )
    report = json.loads(guest.run(f"tr -d ' \\n' <reread-{huge_pages}/report.json"))
    assert report["check"]["verdict"] == "passed" and report["check"]["read"] > 0, report["check"]

    can_splice = huge_pages != "never"
    sent = report["broker"]["stages"]["sent_bytes"]
    print(f"  bytes sent: {sent}")
    same("whether bytes were spliced", sent["spliced"] > 0, can_splice)

    findings = json.loads(guest.run("as_user 2000 ringlog doctor --json 2>/dev/null", accepted=(0, FAILED_PRECONDITION)))["findings"]
    finding = next(finding for finding in findings if finding["condition"] == "spliced fetches")
    same(f"the verdict in {finding}", finding["passed"], can_splice)


def many_shards(guest, index):
    # The default pools do not fit the guest. Like them, each of these exceeds the limit on locked memory.
    settings = {"server.shards": MANY_SHARDS, "memory.pool_bytes": MANY_SHARDS * (9 << 20), "journal.first_file_bytes": 1 << 20}
    address = guest.serve(index, "many-shards", settings)
    ledger = Ledger(partitions=MANY_SHARDS)
    ledger.create_topic(guest, address)
    ledger.produce(address, at_least=MANY_SHARDS)
    same("missing records", ledger.missing_from(ledger.read(address)), [])


def check_kernel(name, arguments):
    """Returns whether each check passed. The logs are always kept, and the disk images after a failure."""
    kernel = unpacked_kernel(name, arguments.cache)
    scratch = arguments.cache / f"{name}-run"
    shutil.rmtree(scratch, ignore_errors=True)
    build_root_disk(kernel, arguments.binary, scratch)
    rng = random.Random(f"{name} {arguments.seed}")
    cuts = [PowerCut(index, scratch, rng, *disk) for index, disk in enumerate(DISKS)]
    cuts.append(PowerCut(len(cuts), scratch, rng, *DISKS[0], is_control=True))

    with Guest(kernel, scratch, [(cut.disk.address, cut.write_cache) for cut in cuts], brokers=len(cuts)) as guest:
        print(f"{guest.run('uname -sr')}, with logs in {scratch}", flush=True)
        for cut in cuts:
            cut.load(guest)
    for cut in cuts:
        cut.lose_power()

    checks = {f"power cut on {cut.name}": cut.verify for cut in cuts} | {"unprivileged benchmark": benchmark}
    if name == "newer":
        checks[f"{MANY_SHARDS} shards with 8 MiB of locked memory"] = partial(many_shards, index=len(cuts))
    # These change a setting of the guest, so they come last.
    for huge_pages in ("madvise", "never"):
        checks[f"reread with transparent huge pages set to {huge_pages}"] = partial(reread, huge_pages=huge_pages)
    results = []
    with Guest(kernel, scratch, [(cut.image.name, cut.write_cache) for cut in cuts], brokers=len(cuts) + 1) as guest:
        for title, run in checks.items():
            guest.run("kill_brokers")
            results.append(check(title, partial(run, guest), arguments.seed))
    if all(results):
        for image in scratch.glob("*.img"):
            image.unlink()
    return results


def main():
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    parser.add_argument("binary", type=Path, help="the ringlog binary, preferably a release build")
    parser.add_argument("--kernel", choices=KERNELS, help="test only Linux 6.1 (older), or the latest of 6.14 to 6.18 (newer)")
    parser.add_argument("--seed", type=int, default=1, help="selects when the power fails and which blocks survive")
    parser.add_argument("--cache", type=Path, required=True, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    # Unwinding stops QEMU.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results = [passed for name in KERNELS if arguments.kernel in (None, name) for passed in check_kernel(name, arguments)]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
