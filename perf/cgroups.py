"""Caps the disk bandwidth of chosen processes with a temporary cgroup, as a cloud volume would."""

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Literal

ROOT = Path("/sys/fs/cgroup")
REQUIREMENT = "capping a disk needs root and the blkio (v1) or io (v2) cgroup controller"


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


@contextlib.contextmanager
def disk_cap(directories: str, direction: Literal["read", "write"], mb_per_s: float) -> Iterator[Callable[[int], object]]:
    """Yields a function that puts a process under the cap. The process must exit before this context does.

    `directories` is a comma-separated list. Each of their disks has a cap of its own.
    With cgroup v1, the cap misses the kernel's background writeback, so it suits only durable topics.
    """
    parent = hierarchy()
    if parent is None:
        raise RuntimeError(REQUIREMENT)
    disks, rate = {_disk(directory) for directory in directories.split(",")}, int(mb_per_s * 1e6)
    group = Path(tempfile.mkdtemp(prefix="ringlog-", dir=parent))
    try:
        for disk in disks:
            if parent == ROOT:
                (group / "io.max").write_text(f"{disk} {direction[0]}bps={rate}")
            else:
                (group / f"blkio.throttle.{direction}_bps_device").write_text(f"{disk} {rate}")
        yield lambda pid: (group / "cgroup.procs").write_text(str(pid))
    finally:
        group.rmdir()


@contextlib.contextmanager
def loop_disk(mount_point: str, size_bytes: int) -> Iterator[str]:
    """Mounts a new ext4 file system on a loop device, which can be capped on its own. Its image is next to the mount point."""
    image = f"{mount_point}.img"
    os.mkdir(mount_point)
    with open(image, "xb") as file:
        file.truncate(size_bytes)
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", image], check=True)
    device = subprocess.check_output(["losetup", "--find", "--show", "--direct-io=on", image], text=True).strip()
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(subprocess.run, ["losetup", "--detach", device], check=True)
        subprocess.run(["mount", "-o", "noinit_itable", device, mount_point], check=True)
        cleanup.callback(subprocess.run, ["umount", mount_point], check=True)
        yield mount_point
