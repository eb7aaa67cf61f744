"""Reads the commits in a copy's log, as docs/internals/formats.md describes them.

The change feed would be simpler to read, but it leaves out hidden rowids, sequences and settings.
"""

import ctypes
import io
import struct
from collections import namedtuple

ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
KINDS = ("table", "index", "view", "trigger")
# Length, checksum, format, parts, previous chain, epoch, tag, version, time. Only three of them are needed.
FRAME_HEAD = struct.Struct(">I 8x x I 16x 8x 8x Q 8x")
UNCOUNTED_BYTES = 12
DIGEST_BYTES = 16

Object = namedtuple("Object", "kind name table sql")


def decompress(stored):
    if not stored.startswith(ZSTD_MAGIC):
        return stored
    zstd = ctypes.CDLL("libzstd.so.1")
    stored_size = ctypes.c_size_t(len(stored))
    size = zstd.ZSTD_getFrameContentSize(stored, stored_size)
    plain = ctypes.create_string_buffer(size)
    assert zstd.ZSTD_decompress(plain, ctypes.c_size_t(size), stored, stored_size) == size
    return plain.raw


def read_commits(copy):
    """Yields each commit's version and body."""
    for (stored,) in copy.query("SELECT frames FROM _syncline_log ORDER BY version"):
        frames = decompress(stored)
        while frames:
            length, part_count, version = FRAME_HEAD.unpack_from(frames)
            end = UNCOUNTED_BYTES + length
            if part_count:
                parts = copy.query("SELECT body FROM _syncline_part WHERE version = ? ORDER BY id", version)
                yield version, Body(b"".join(decompress(part) for (part,) in parts))
            else:
                yield version, Body(frames[FRAME_HEAD.size : end - DIGEST_BYTES])
            frames = frames[end:]


class Body(io.BytesIO):
    def replay(self, target):
        """Calls a method of `target` for each entry."""
        tables = []
        while entry := self.read(1):
            match entry[0]:
                case 1:
                    tables.append((self.text(), self.byte()))
                case 2:
                    table, has_rowid = tables[self.varint()]
                    target.insert(table, self.row(has_rowid))
                case 3:
                    table, has_rowid = tables[self.varint()]
                    target.delete(table, self.row(has_rowid))
                case 4:
                    table, has_rowid = tables[self.varint()]
                    before = self.row(has_rowid)
                    target.update(table, before, self.row(has_rowid, before))
                case 5:
                    tables.clear()
                    self.replay_step(target)
                case 6:
                    target.set_sequence(self.text(), self.optional(self.zigzag), self.optional(self.zigzag))
                case 7:
                    target.set_setting(self.text(), self.zigzag(), self.zigzag())
                case other:
                    raise AssertionError(f"a mirror's commit has an entry of kind {other}")

    def replay_step(self, target):
        match self.byte():
            case 0:
                target.create(self.object())
            case 1:
                target.drop(self.object())
            case 2:
                pairs = [(self.object(), self.object()) for _ in range(self.varint())]
                target.alter(pairs, self.optional(self.text))

    def row(self, has_rowid, before=()):
        row = [self.zigzag()] if has_rowid else []
        for _ in range(self.varint()):
            match self.byte():
                case 0:
                    row.append(None)
                case 1:
                    row.append(self.zigzag())
                case 2:
                    row.append(struct.unpack(">d", self.read(8))[0])
                case 3:
                    row.append(self.text())
                case 4:
                    row.append(self.read(self.varint()))
                case 5:
                    row.append(before[len(row)])
        return row

    def object(self):
        return Object(KINDS[self.byte()], self.text(), self.text(), self.text())

    def optional(self, read):
        return read() if self.byte() else None

    def text(self):
        return self.read(self.varint()).decode()

    def zigzag(self):
        number = self.varint()
        return (number >> 1) ^ -(number & 1)

    def varint(self):
        byte = self.byte()
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def byte(self):
        return self.read(1)[0]
