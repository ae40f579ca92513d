"""An NBD server with a volatile write cache. Killing QEMU alone would keep every write that the guest has submitted."""

import contextlib
import os
import socket
import struct
import threading

from ledger import LABEL

BLOCK = 4096
GREETING, REQUEST, REPLY = struct.Struct(">8sQQI124x"), struct.Struct(">4xHHQQI"), struct.Struct(">IIQ")
OLDSTYLE_MAGIC, REPLY_MAGIC = 0x420281861253, 0x67446698
HAS_FLAGS, SUPPORTS_FLUSH, SUPPORTS_FUA = 1, 4, 8
READ, WRITE, FLUSH = 0, 1, 3
FUA = 1


class VolatileDisk:
    """Stops persisting at the first write that contains a record numbered `failing_record` or higher: the *victim*.

    From then on, flushes and write-through (FUA) writes never complete, so a broker has time to acknowledge too early.
    With `fakes_flushes`, they complete without effect instead.
    """

    def __init__(self, image, failing_record, fakes_flushes):
        self.failing_record, self.fakes_flushes = failing_record, fakes_flushes
        self.victim = None
        self.unflushed = {}
        self.image = os.open(image, os.O_RDWR)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"nbd:127.0.0.1:{self.listener.getsockname()[1]}"
        self.server = threading.Thread(target=self.serve, daemon=True)
        self.server.start()

    def serve(self):
        with self.listener:
            peer, _ = self.listener.accept()
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with peer, peer.makefile("rb") as stream, contextlib.suppress(ConnectionError):
            size = os.fstat(self.image).st_size
            peer.sendall(GREETING.pack(b"NBDMAGIC", OLDSTYLE_MAGIC, size, HAS_FLAGS | SUPPORTS_FLUSH | SUPPORTS_FUA))
            while len(header := stream.read(REQUEST.size)) == REQUEST.size:
                flags, command, cookie, offset, length = REQUEST.unpack(header)
                assert command in (READ, WRITE, FLUSH), f"unexpected NBD command {command}"
                if command == WRITE:
                    data = stream.read(length)
                    if len(data) < length:
                        return
                    self.write(offset, data)
                if command == FLUSH or flags & FUA:
                    if self.victim is None:
                        self.persist(list(self.unflushed) if command == FLUSH else range(offset, offset + length, BLOCK))
                    elif not self.fakes_flushes:
                        continue
                peer.sendall(REPLY.pack(REPLY_MAGIC, 0, cookie) + (self.read(offset, length) if command == READ else b""))

    def read(self, offset, length):
        skipped = offset % BLOCK
        blocks = range(offset - skipped, offset + length, BLOCK)
        return b"".join(self.unflushed.get(at) or os.pread(self.image, BLOCK, at) for at in blocks)[skipped : skipped + length]

    def write(self, offset, data):
        assert offset % BLOCK == len(data) % BLOCK == 0, f"unaligned write of {len(data)} bytes at {offset}"
        for start in range(0, len(data), BLOCK):
            block = self.unflushed[offset + start] = data[start : start + BLOCK]
            if self.victim is None:
                self.victim = next((number for number in map(int, LABEL.findall(block)) if number >= self.failing_record), None)

    def persist(self, offsets):
        for offset in offsets:
            os.pwrite(self.image, self.unflushed.pop(offset), offset)

    def lose_power(self, rng):
        """Once QEMU has exited, discards the victim's label and a random half of the other unflushed blocks.

        Faked flushes break the write order that a file system needs to mount again, so such a disk discards every block.
        Returns the number of discarded blocks.
        """
        self.server.join()
        if not self.fakes_flushes:
            others = [at for at, block in self.unflushed.items() if self.victim not in map(int, LABEL.findall(block))]
            self.persist(rng.sample(others, len(others) // 2))
        os.close(self.image)
        return len(self.unflushed)
