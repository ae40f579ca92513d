"""Busy processes that compete with the brokers for a CPU.

The hogs are meant to stretch a request to about ten seconds. The same number stretches it further on a slower machine,
until the fixed timeouts of the clients and the brokers expire. A slower machine therefore gets fewer hogs.
"""

import contextlib
import mmap
import statistics
import subprocess
import time
from collections.abc import Iterator

from limits import MIB

COPY_BYTES = 8 * MIB
COPIES = 300
# A machine that copies this fast gets all hogs. The value is derived from one machine, where a copy takes 10 ms and 24 of
# 64 hogs give requests of 10 s.
FAST_COPY_SECONDS = 0.00375


def copy_seconds(source: bytes) -> float:
    """The CPU time of a copy into new pages, which is a broker's largest cost for a large batch."""
    began = time.thread_time()
    with mmap.mmap(-1, len(source), mmap.MAP_PRIVATE) as pages:
        # The broker's heap has no huge pages either.
        pages.madvise(mmap.MADV_NOHUGEPAGE)
        pages.write(source)
    return time.thread_time() - began


def hogs_for_this_machine(count_max: int) -> int:
    """No broker takes part in the measurement, so a slower broker does not get an easier test."""
    source = b"x" * COPY_BYTES
    seconds = statistics.median(copy_seconds(source) for _ in range(COPIES))
    count = min(count_max, round(count_max * FAST_COPY_SECONDS / seconds))

    print(f"using {count} of {count_max} CPU hogs, because a copy of {COPY_BYTES // MIB} MiB takes {1000 * seconds:.1f} ms", flush=True)
    return count


@contextlib.contextmanager
def cpu_hog(cpu: int) -> Iterator[None]:
    with subprocess.Popen(["taskset", "--cpu-list", str(cpu), "sh", "-c", "while :; do :; done"]) as process:
        try:
            yield
        finally:
            process.kill()
