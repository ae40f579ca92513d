"""As much of Kafka's protocol as the measurements speak themselves, beside the load of `ringlog bench`."""

import socket
import struct
import time

CLIENT = "beside"
BATCH_RECORDS, VALUE_BYTES = 250, 1_000


def text(value):
    return struct.pack(">h", len(value)) + value


def frame(key, version, body, client=CLIENT):
    head = struct.pack(">hhi", key, version, 0) + text(client.encode())
    return struct.pack(">i", len(head) + len(body)) + head + body


def receive(stream, count):
    kept = bytearray(count)
    view = memoryview(kept)
    while count:
        got = stream.recv_into(view[-count:])
        if not got:
            raise RuntimeError("the broker closed the connection")
        count -= got
    return kept


def connected(address):
    host, port = address.rsplit(":", 1)
    return socket.create_connection((host, int(port)))


def ask(stream, request):
    stream.sendall(request)
    return receive(stream, struct.unpack(">i", receive(stream, 4))[0])


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def crc_table():
    for crc in range(256):
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
        yield crc


CRC_TABLE = list(crc_table())


def varint(value):
    value = value << 1 ^ value >> 63
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


class Batches:
    """Batches of keyed records, each with keys of its own. Their checksums differ by what each digit of their number adds: CRC is linear."""

    MARK = b"00000000-"

    def __init__(self, count=BATCH_RECORDS):
        records = bytearray()
        for index in range(count):
            key, value = self.MARK + b"%03d" % index, bytes((index + at) % 251 for at in range(VALUE_BYTES))
            body = b"\0" + varint(0) + varint(index) + varint(len(key)) + key + varint(len(value)) + value + varint(0)
            records += varint(len(body)) + body
        now = int(time.time() * 1000)
        self.checked = struct.pack(">hiqqqhii", 0, count - 1, now, now, -1, -1, -1, count) + bytes(records)
        self.crc = crc32c(self.checked)
        self.added = [[self.difference(at, bit) for bit in range(4)] for at in range(8)]

    def difference(self, at, bit):
        mark = bytearray(self.MARK)
        mark[at] ^= 1 << bit
        return crc32c(self.checked.replace(self.MARK, bytes(mark))) ^ self.crc

    def number(self, number):
        digits = b"%08d" % number
        crc = self.crc
        for at, digit in enumerate(digits):
            for bit in range(4):
                crc ^= self.added[at][bit] if digit >> bit & 1 else 0
        behind = struct.pack(">ibI", 0, 2, crc) + self.checked.replace(self.MARK, digits + b"-")
        return struct.pack(">qi", 0, len(behind)) + behind


def produce(topic, batch, client=CLIENT):
    """Produce 3 to one partition, acks=all."""
    body = struct.pack(">hhi", -1, -1, 30_000) + struct.pack(">i", 1) + text(topic.encode())
    body += struct.pack(">iii", 1, 0, len(batch)) + batch
    return frame(0, 3, body, client)


def stored(answer):
    """The error code lies behind the names and the partition's number."""
    at = 4 + 4
    at += 2 + struct.unpack_from(">h", answer, at)[0] + 4 + 4
    error = struct.unpack_from(">h", answer, at)[0]
    if error:
        raise RuntimeError(f"records were refused with error {error}")
