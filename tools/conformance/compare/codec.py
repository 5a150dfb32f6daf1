"""A Kafka codec driven by the schemas in the Java client's jar, and so independent of Corelog's."""

import json
import re
import struct
import zipfile


class Versions:
    """A range such as `0+`, `2-7`, `5` or `none`."""

    def __init__(self, text):
        first, _, last = text.partition("-")
        if text == "none":
            self.first, self.last = 1, 0
        elif text.endswith("+"):
            self.first, self.last = int(text[:-1]), 1 << 15
        else:
            self.first, self.last = int(first), int(last or first)

    def __contains__(self, version):
        return self.first <= version <= self.last


class Field:
    def __init__(self, spec, structs):
        self.name = spec["name"]
        self.versions = Versions(spec.get("versions", "0+"))
        self.nullable = Versions(spec.get("nullableVersions", "none"))
        self.tag = spec.get("tag")
        self.tagged = Versions(spec.get("taggedVersions", "none"))
        self.flexible = Versions(spec["flexibleVersions"]) if "flexibleVersions" in spec else None
        kind = spec["type"]
        self.is_array = kind.startswith("[]")
        self.kind = kind.removeprefix("[]")
        fields = spec.get("fields") or structs.get(self.kind)
        self.fields = [Field(it, structs) for it in fields] if fields else None
        self.default = self._default(spec)

    def _default(self, spec):
        if self.is_array:
            return None if spec.get("default") == "null" else []
        if self.fields:
            return None if spec.get("default") == "null" else {}
        value = spec.get("default", "")
        if self.kind in ("string", "bytes", "records"):
            return None if value == "null" else str(value) if self.kind == "string" else b""
        if self.kind == "uuid":
            return bytes(16)
        if self.kind == "bool":
            return value in (True, "true")
        if self.kind == "float64":
            return float(value or 0)
        return int(str(value or 0), 0)


NUMBERS = {"int8": "b", "int16": "h", "uint16": "H", "int32": "i", "uint32": "I", "int64": "q", "float64": "d"}


class Writer:
    def __init__(self):
        self.parts = []

    def raw(self, data):
        self.parts.append(bytes(data))

    def number(self, kind, value):
        self.raw(struct.pack(">" + NUMBERS[kind], value))

    def unsigned(self, value):
        while value >= 0x80:
            self.raw([value & 0x7F | 0x80])
            value >>= 7
        self.raw([value])

    def length(self, length, flexible, short):
        """The length of a string (`short`) or of another type. None means null."""
        if flexible:
            self.unsigned(0 if length is None else length + 1)
        else:
            self.number("int16" if short else "int32", -1 if length is None else length)

    def bytes(self):
        return b"".join(self.parts)


class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def raw(self, length):
        if self.at + length > len(self.data):
            raise ValueError(f"{length} bytes wanted at {self.at}, the message has {len(self.data)}")
        self.at += length
        return self.data[self.at - length:self.at]

    def number(self, kind):
        form = struct.Struct(">" + NUMBERS[kind])
        return form.unpack(self.raw(form.size))[0]

    def unsigned(self):
        value = shift = 0
        while True:
            byte = self.raw(1)[0]
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    def length(self, flexible, short):
        if flexible:
            return self.unsigned() - 1
        return self.number("int16" if short else "int32")


class Message:
    """A request or a response."""

    def __init__(self, spec):
        structs = {it["name"]: it["fields"] for it in spec.get("commonStructs", [])}
        self.name = spec["name"]
        self.key = spec["apiKey"]
        self.versions = Versions(spec["validVersions"])
        self.flexible = Versions(spec["flexibleVersions"])
        self.fields = [Field(it, structs) for it in spec["fields"]]

    def write(self, value, version, writer=None):
        writer = writer or Writer()
        self._write_struct(writer, self.fields, value, version, version in self.flexible)
        return writer.bytes()

    def read(self, data, version):
        reader = Reader(data)
        value = self._read_struct(reader, self.fields, version, version in self.flexible)
        if reader.at != len(data):
            raise ValueError(f"{len(data) - reader.at} bytes are left over behind {self.name} {version}")
        return value

    def _write_struct(self, writer, fields, value, version, flexible):
        unknown = set(value) - {field.name for field in fields}
        if unknown:
            raise ValueError(f"{self.name} has no {', '.join(sorted(unknown))}")
        tagged = []
        for field in fields:
            if version not in field.versions:
                continue
            given = value.get(field.name, field.default)
            if version in field.tagged:
                if given != field.default:
                    inner = Writer()
                    self._write_field(inner, field, given, version, flexible)
                    tagged.append((field.tag, inner.bytes()))
            else:
                self._write_field(writer, field, given, version, flexible)
        if flexible:
            writer.unsigned(len(tagged))
            for tag, data in sorted(tagged):
                writer.unsigned(tag)
                writer.unsigned(len(data))
                writer.raw(data)

    def _write_field(self, writer, field, value, version, flexible):
        if field.flexible is not None:
            flexible = flexible and version in field.flexible
        if field.is_array:
            writer.length(None if value is None else len(value), flexible, short=False)
            for item in value or []:
                self._write_one(writer, field, item, version, flexible)
        else:
            self._write_one(writer, field, value, version, flexible)

    def _write_one(self, writer, field, value, version, flexible):
        kind = field.kind
        if field.fields:
            if version in field.nullable and not field.is_array:
                writer.number("int8", -1 if value is None else 1)
                if value is None:
                    return
            self._write_struct(writer, field.fields, value, version, flexible)
        elif kind in ("string", "bytes", "records"):
            data = value.encode() if isinstance(value, str) else value
            writer.length(None if data is None else len(data), flexible, short=kind == "string")
            writer.raw(data or b"")
        elif kind == "uuid":
            writer.raw(value)
        elif kind == "bool":
            writer.raw([bool(value)])
        else:
            writer.number(kind, value)

    def _read_struct(self, reader, fields, version, flexible):
        value = {}
        for field in fields:
            if version in field.versions and version not in field.tagged:
                value[field.name] = self._read_field(reader, field, version, flexible)
        if flexible:
            tagged = {field.tag: field for field in fields if version in field.tagged}
            for field in tagged.values():
                value[field.name] = field.default
            for _ in range(reader.unsigned()):
                tag, length = reader.unsigned(), reader.unsigned()
                data = reader.raw(length)
                if tag in tagged:
                    field = tagged[tag]
                    value[field.name] = self._read_field(Reader(data), field, version, flexible)
                else:
                    value[f"unknown tag {tag}"] = data
        return value

    def _read_field(self, reader, field, version, flexible):
        if field.flexible is not None:
            flexible = flexible and version in field.flexible
        if not field.is_array:
            return self._read_one(reader, field, version, flexible)
        length = reader.length(flexible, short=False)
        return None if length < 0 else [self._read_one(reader, field, version, flexible) for _ in range(length)]

    def _read_one(self, reader, field, version, flexible):
        kind = field.kind
        if field.fields:
            if version in field.nullable and not field.is_array and reader.number("int8") < 0:
                return None
            return self._read_struct(reader, field.fields, version, flexible)
        if kind in ("string", "bytes", "records"):
            length = reader.length(flexible, short=kind == "string")
            if length < 0:
                return None
            data = reader.raw(length)
            return data.decode() if kind == "string" else data
        if kind == "uuid":
            return reader.raw(16)
        if kind == "bool":
            return bool(reader.raw(1)[0])
        return reader.number(kind)


class Schemas:
    """The messages of a client's jar, by the name of their API."""

    def __init__(self, jar):
        self.requests, self.responses = {}, {}
        with zipfile.ZipFile(jar) as archive:
            for entry in archive.namelist():
                if not re.fullmatch(r"common/message/\w+(Request|Response)\.json", entry):
                    continue
                lines = archive.read(entry).decode().splitlines()
                spec = json.loads("\n".join(it for it in lines if not it.strip().startswith("//")))
                if "apiKey" not in spec or spec["validVersions"] == "none":
                    continue
                kinds = self.requests if spec["type"] == "request" else self.responses
                kinds[re.sub("(Request|Response)$", "", spec["name"])] = Message(spec)


def without_own(records):
    """Strips the broker-specific parts of transactional batches: producer ids and marker timestamps."""
    found = []
    while len(records) >= 12:
        length = 12 + struct.unpack_from(">i", records, 8)[0]
        one, records = records[:length], records[length:]
        if len(one) == length and one[22] & 0x10:
            # The checksum covers both.
            one = one[:17] + one[21:27] + (b"" if one[22] & 0x20 else one[27:43]) + one[51:]
        found.append(one)
    return b"".join(found) + records
