"""Any request at any version, as dictionaries, by the message schemas that Kafka's client jar carries.

Clients choose versions, retry and translate errors; a table of answers needs none of that.
"""

import functools
import glob
import io
import json
import os
import re
import struct
import zipfile

import raw
from places import BUILT

NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
NO_ID = bytes(16)


@functools.cache
def schemas():
    (path,) = glob.glob(os.path.join(BUILT, "jars", "kafka-clients-*.jar"))
    with zipfile.ZipFile(path) as jar:
        texts = [jar.read(name).decode() for name in jar.namelist() if re.fullmatch(r"common/message/\w+\.json", name)]
    return {schema["name"]: schema for schema in (json.loads(re.sub(r"(?m)^\s*//.*", "", text)) for text in texts)}


@functools.cache
def within(version, versions):
    if versions == "none":
        return False
    first, _, last = versions.rstrip("+").partition("-")
    return int(first) <= version and (versions.endswith("+") or version <= int(last or first))


def unsigned(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + unsigned(number >> 7)


def read_unsigned(source):
    (byte,) = source.read(1)
    return byte if byte < 0x80 else byte & 0x7F | read_unsigned(source) << 7


def read_number(source, letter):
    return struct.unpack(">" + letter, source.read(struct.calcsize(letter)))[0]


def default(field):
    kind, said = field["type"], str(field.get("default", ""))
    if said == "null":
        return None
    if kind in NUMBERS:
        return said.lower() == "true" if kind == "bool" else int(said or "0", 0)
    return {"string": said, "uuid": NO_ID, "bytes": b"", "records": None}.get(kind, [])


class Message:
    """One schema at one version. Fields of other versions are left out, so one dictionary serves every version."""

    def __init__(self, name, version):
        self.schema, self.version = schemas()[name], version
        self.flexible = within(version, self.schema["flexibleVersions"])
        self.common = {one["name"]: one["fields"] for one in self.schema.get("commonStructs", [])}

    def _nullable(self, field):
        return not field["type"].startswith("[]") and within(self.version, field.get("nullableVersions", "none"))

    def write(self, fields, values):
        if unknown := set(values) - {field["name"] for field in fields}:
            raise KeyError(f"{self.schema['name']} has no {unknown}")
        plain, tagged = [], []
        for field in fields:
            if not within(self.version, field["versions"]) or ("tag" in field and field["name"] not in values):
                continue
            written = self._write(field, field["type"], values[field["name"]] if field["name"] in values else default(field))
            if "tag" in field:
                tagged.append(unsigned(int(field["tag"])) + unsigned(len(written)) + written)
            else:
                plain.append(written)
        return b"".join([*plain, unsigned(len(tagged)), *tagged] if self.flexible else plain)

    def _write(self, field, kind, value):
        if kind in NUMBERS:
            return struct.pack(">" + NUMBERS[kind], value)
        if kind == "uuid":
            return value
        if kind[0].isupper():
            if value is None:
                return b"\xff"
            return b"\x01" * self._nullable(field) + self.write(field.get("fields") or self.common[kind], value)
        value = value.encode() if isinstance(value, str) else value
        count = -1 if value is None else len(value)
        length = unsigned(count + 1) if self.flexible else struct.pack(">h" if kind == "string" else ">i", count)
        if kind.startswith("[]"):
            return length + b"".join(self._write(field, kind[2:], one) for one in value or [])
        return length + (value or b"")

    def read(self, fields, source):
        fields = [field for field in fields if within(self.version, field["versions"])]
        values = {field["name"]: self._read(field, field["type"], source) for field in fields if "tag" not in field}
        for _ in range(read_unsigned(source) if self.flexible else 0):
            tag, body = read_unsigned(source), io.BytesIO(source.read(read_unsigned(source)))
            values |= {one["name"]: self._read(one, one["type"], body) for one in fields if int(one.get("tag", -1)) == tag}
        return values

    def _read(self, field, kind, source):
        if kind in NUMBERS:
            return read_number(source, NUMBERS[kind])
        if kind == "uuid":
            return source.read(16)
        if kind[0].isupper():
            if self._nullable(field) and read_number(source, "b") < 0:
                return None
            return self.read(field.get("fields") or self.common[kind], source)
        count = read_unsigned(source) - 1 if self.flexible else read_number(source, "h" if kind == "string" else "i")
        if count < 0:
            # Java's client throws on it, so it must not pass for an answer here.
            if not within(self.version, field.get("nullableVersions", "none")):
                raise ValueError(f"{self.schema['name']} v{self.version}: {field['name']} is null")
            return None
        if kind.startswith("[]"):
            return [self._read(field, kind[2:], source) for _ in range(count)]
        return source.read(count).decode() if kind == "string" else source.read(count)


class Connection:
    """One request at a time. A connection that the broker has closed raises ConnectionError or ssl.SSLError."""

    def __init__(self, address, tls=None, client_id="security"):
        self.peer, self.client_id = raw.connect(address, timeout=60), client_id
        if tls:
            self.peer = tls.wrap_socket(self.peer, server_hostname="localhost")

    def send(self, api, version, **values):
        request = Message(api + "Request", version)
        header = struct.pack(">hhi", request.schema["apiKey"], version, 7) + raw.string(self.client_id) + b"\0" * request.flexible
        self.peer.sendall(raw.framed(header + request.write(request.schema["fields"], values)))

    def ask(self, api, version, **values):
        self.send(api, version, **values)
        response, source = Message(api + "Response", version), io.BytesIO(raw.answer(self.peer))
        source.read(4 + (response.flexible and api != "ApiVersions"))
        answer = response.read(response.schema["fields"], source)
        if source.read():
            raise ValueError(f"bytes behind the answer to {api} v{version}")
        return answer
