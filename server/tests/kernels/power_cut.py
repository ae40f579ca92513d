"""One broker on one disk, before and after a power cut."""

import os

from disk import VolatileDisk
from guest import TIMEOUT_SECONDS
from ledger import Ledger
from packages import output
from verdict import same

MKFS_FLAGS = {"ext4": ["-b4096", "-N4096", "-Elazy_itable_init=0"], "xfs": ["-ssize=4096"]}
# With small journal files, a short load includes checkpoints and reused files.
SETTINGS = {"server.shards": 2, "server.ring": "io_uring", "journal.file_bytes": 1 << 20, "journal.first_file_bytes": 1 << 20}


class PowerCut:
    """The control's disk fakes its last flushes. It passes only if acknowledged records are found to be missing."""

    def __init__(self, index, scratch, rng, file_system, cache_mode, is_control=False):
        self.index, self.rng = index, rng
        self.file_system, self.cache_mode, self.is_control = file_system, cache_mode, is_control
        self.name = f"{file_system}, {cache_mode}" + (", faked flushes (control)" if is_control else "")
        self.write_cache = cache_mode != "write through"
        self.ledger = Ledger(partitions=6)
        self.image = scratch / f"disk{index}.img"
        self.image.touch()
        os.truncate(self.image, 8 << 30)
        output(f"mkfs.{file_system}", "-q", *MKFS_FLAGS[file_system], self.image)
        self.disk = VolatileDisk(self.image, 100 if is_control else rng.randrange(200, 1600), fakes_flushes=is_control)

    def start_broker(self, guest):
        device = f"vd{chr(ord('a') + self.index)}"
        attribute = f"/sys/block/{device}/queue/write_cache"
        same(attribute, guest.run(f"cat {attribute}"), "write back" if self.write_cache else "write through")
        if self.cache_mode == "hidden write cache":
            # Misleads only the broker, whose commits must be durable whichever method it selects.
            guest.run(f"echo write through >{device}.mode && mount --bind {device}.mode {attribute}")
        guest.run(f"mkdir /{device} && mount -t {self.file_system} /dev/{device} /{device} && chmod 1777 /{device}")
        return guest.serve(self.index, f"/{device}/data", SETTINGS)

    def load(self, guest):
        address = self.start_broker(guest)
        self.ledger.create_topic(guest, address)
        producer = self.ledger.produce_until(address, lambda: self.disk.victim is not None)
        # Waits on the guest's clock, so that premature acknowledgements arrive however busy the host is.
        guest.run("sleep 2")
        producer.flush(TIMEOUT_SECONDS if self.is_control else 1)

    def lose_power(self):
        self.discarded_blocks = self.disk.lose_power(self.rng)

    def verify(self, guest):
        address = self.start_broker(guest)
        stored = self.ledger.read(address)
        missing = self.ledger.missing_from(stored)
        print(f"  {len(self.ledger.acknowledged)} records acknowledged, {len(missing)} lost; {self.discarded_blocks} blocks discarded")
        assert self.disk.victim not in stored.values(), f"record {self.disk.victim} survived, although it was never flushed"
        if self.is_control:
            assert missing, "the loss of acknowledged records was not detected"
        else:
            assert not missing, f"acknowledged records are lost, first at partition and offset {missing[0]}"
            self.ledger.produce(address, at_least=self.ledger.partitions)
