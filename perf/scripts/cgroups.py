"""Caps the disk I/O of chosen processes with a temporary cgroup, as a cloud volume would."""

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Literal

ROOT = Path("/sys/fs/cgroup")
REQUIREMENT = "capping a disk needs root and the blkio (v1) or io (v2) cgroup controller"
VOLUME_MB_PER_S, VOLUME_IOPS = 125, 3000


def hierarchy() -> Path | None:
    """The writable cgroup hierarchy that controls I/O, if there is one."""
    controllers = ROOT / "cgroup.subtree_control"
    path = ROOT if controllers.exists() and "io" in controllers.read_text().split() else ROOT / "blkio"
    return path if os.access(path, os.W_OK) else None


def _disk(directory: str) -> str:
    """MAJOR:MINOR of the whole disk, because the kernel does not throttle a partition."""
    number = os.stat(directory).st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    if not device.exists():
        raise RuntimeError(f"{directory} is not on a block device; choose another directory with --data")
    return ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()


class Group:
    """A temporary cgroup, with one directory in each hierarchy that limits it."""

    def __init__(self) -> None:
        self._directories: dict[Path, Path] = {}
        self._homes: dict[Path, Path] = {}
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            self._homes[ROOT / controllers] = ROOT / controllers / path.lstrip("/")

    def limit(self, parent: Path, name: str, value: object) -> None:
        if parent not in self._directories:
            self._directories[parent] = Path(tempfile.mkdtemp(prefix="ringlog-", dir=parent))
        (self._directories[parent] / name).write_text(str(value))

    def add(self, pid: int) -> None:
        for directory in self._directories.values():
            (directory / "cgroup.procs").write_text(str(pid))

    @contextlib.contextmanager
    def holding(self, pid: int) -> Iterator[None]:
        """Limits a process for a while. Children that it starts meanwhile stay in the group."""
        try:
            self.add(pid)
            yield
        finally:
            for parent in self._directories:
                with contextlib.suppress(ProcessLookupError):
                    (self._homes[parent] / "cgroup.procs").write_text(str(pid))

    def close(self) -> None:
        for directory in self._directories.values():
            directory.rmdir()


def _cap(group: Group, directories: str, direction: Literal["read", "write"], unit: Literal["bps", "iops"], rate: int) -> None:
    parent = hierarchy()
    if parent is None:
        raise RuntimeError(REQUIREMENT)
    for disk in {_disk(directory) for directory in directories.split(",")}:
        if parent == ROOT:
            group.limit(parent, "io.max", f"{disk} {direction[0]}{unit}={rate}")
        else:
            group.limit(parent, f"blkio.throttle.{direction}_{unit}_device", f"{disk} {rate}")


@contextlib.contextmanager
def disk_cap(directories: str, direction: Literal["read", "write"], mb_per_s: float) -> Iterator[Callable[[int], object]]:
    """Yields a function that puts a process under the cap. The process must exit before this context does.

    `directories` is a comma-separated list. Each of their disks has a cap of its own.
    With cgroup v1, the cap misses the kernel's background writeback, so it suits only durable topics.
    """
    with contextlib.closing(Group()) as group:
        _cap(group, directories, direction, "bps", int(mb_per_s * 1e6))
        yield group.add


@contextlib.contextmanager
def iops_cap(directories: str, direction: Literal["read", "write"], iops: int) -> Iterator[Callable[[int], object]]:
    """Like `disk_cap`, for operations per second."""
    with contextlib.closing(Group()) as group:
        _cap(group, directories, direction, "iops", iops)
        yield group.add


@contextlib.contextmanager
def volume(directories: str) -> Iterator[Group]:
    """Like `disk_cap`, with the bandwidth and IOPS of a default gp3 volume in each direction."""
    with contextlib.closing(Group()) as group:
        for direction in ("read", "write"):
            _cap(group, directories, direction, "bps", VOLUME_MB_PER_S * 10**6)
            _cap(group, directories, direction, "iops", VOLUME_IOPS)
        yield group
