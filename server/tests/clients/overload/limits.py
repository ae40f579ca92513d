"""The bottlenecks, and a load that saturates each. The caps are low, so that a machine with two CPUs reaches them."""

from dataclasses import dataclass

MIB = 1 << 20
# Journal files are scaled down with the disk. Zeroing files of the default size would take most of a run's bandwidth.
SMALL_JOURNAL = (f"journal.file_bytes={8 * MIB}",)


@dataclass(frozen=True)
class Limit:
    """The caps apply to each broker, and 0 means no cap."""

    partitions: int
    bench_flags: str
    shares_one_cpu: bool = False
    # Other processes that compete for that CPU.
    cpu_hogs: int = 0
    # Unsent batches put no load on the brokers, and would only lengthen the drain.
    buffer_mib: int = 1
    link_mbit_per_s: int = 0
    disk_mb_per_s: int = 0
    disk_iops: int = 0
    settings: tuple[str, ...] = ()
    # The measured time of a run. It must span several request latencies, or it may end before the first acknowledgement.
    seconds: int = 8


SMALL_BATCHES = "--producers 12 --record-size 512 --batch-size 1KiB --request-size 64KiB"
LARGE_BATCHES = "--producers 8 --record-size 4KiB --batch-size 64KiB --request-size 256KiB"
HUGE_BATCHES = "--producers 4 --depth 1 --record-size 1MiB --batch-size 8MiB --request-size 9MiB --linger 1s"
LIMITS = {
    "cpu": Limit(1000, SMALL_BATCHES, shares_one_cpu=True),
    # A request takes about ten seconds.
    "batches": Limit(
        6, HUGE_BATCHES, shares_one_cpu=True, cpu_hogs=64, buffer_mib=16, settings=(f"message.max.bytes={9 * MIB}",), seconds=24
    ),
    "links": Limit(18, LARGE_BATCHES, link_mbit_per_s=40),
    "disk": Limit(18, LARGE_BATCHES, disk_mb_per_s=10, settings=SMALL_JOURNAL),
    "iops": Limit(18, "--producers 8 --record-size 4KiB --batch-size 16KiB", disk_iops=150, settings=SMALL_JOURNAL),
}
