"""Reads a node's responses.

The driver asks for plain values, which `json` turns into rows without running Python code. A node that does not know
this form sends each value with its type, and the same decoder reads that too.
"""

import binascii
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

from .errors import Error, from_json


class Parser[T](Protocol):
    """Reads one response's body as it arrives."""

    def feed(self, chunk: bytes) -> None: ...

    def finish(self) -> T: ...


class WholeBody[T]:
    def __init__(self, parse: Callable[[bytes], T]) -> None:
        self._parse = parse
        self._chunks: list[bytes] = []

    def feed(self, chunk: bytes) -> None:
        self._chunks.append(chunk)

    def finish(self) -> T:
        return self._parse(b"".join(self._chunks))


@dataclass(slots=True)
class Result:
    """What one statement gave."""

    columns: list[dict[str, Any]] = field(default_factory=list)
    """Each has a `name` and a `decltype`."""
    rows: list[tuple[Any, ...]] = field(default_factory=list)
    affected_rows: int = 0
    last_insert_rowid: int | None = None


@dataclass(slots=True)
class Answer:
    """What one request gave."""

    baton: str | None
    results: list[Result | None] = field(default_factory=list)
    """One for each statement or step, with None for those that failed or were skipped."""
    error: Error | None = None
    """The first error."""
    is_autocommit: bool | None = None
    """None if the node was not asked, or could not say."""


def _decode_object(item: dict[str, Any]) -> Any:
    kind = item.get("type")
    if kind is None:
        # Converting it here frees it at once, so the garbage collector need not visit all of a long batch.
        return _result(item) if "affected_row_count" in item else item
    if kind == "row":
        return tuple(item["row"])
    if kind == "integer":
        return int(item["value"])
    if kind == "text":
        return item["value"]
    if kind == "float":
        return float(item["value"])
    if kind == "null":
        return None
    if kind == "blob":
        # The node omits the padding, and surplus padding is ignored.
        return binascii.a2b_base64(item["base64"] + "==")
    return item


_decoder = json.JSONDecoder(object_hook=_decode_object)


def value(item: Any) -> Any:
    return _decode_object(item) if isinstance(item, dict) else item


def pipeline(body: bytes) -> Answer:
    document = _decoder.decode(body.decode())
    answer = Answer(document["baton"])
    for entry in document["results"]:
        if entry["type"] == "error":
            answer.results.append(None)
            answer.error = answer.error or from_json(entry["error"])
            continue
        response = entry["response"]
        if response["type"] == "execute":
            answer.results.append(response["result"])
        elif response["type"] == "sequence":
            answer.results.append(Result())
        elif response["type"] == "batch":
            _add_batch(answer, response["result"])
        elif response["type"] == "get_autocommit":
            answer.is_autocommit = response["is_autocommit"]
    return answer


def _add_batch(answer: Answer, batch: dict[str, Any]) -> None:
    answer.results += batch["step_results"]
    if answer.error is None and (error := next(filter(None, batch["step_errors"]), None)):
        answer.error = from_json(error)


def _result(result: dict[str, Any]) -> Result:
    rowid = result["last_insert_rowid"]
    rows = result["rows"] and list(map(tuple, result["rows"]))
    return Result(result["cols"], rows, result["affected_row_count"], None if rowid is None else int(rowid))


class CursorLines:
    """Parses the lines of one query. Each chunk is decoded while the node produces the next."""

    def __init__(self) -> None:
        self.lines: list[Any] = []
        self._unfinished: list[bytes] = []

    def feed(self, chunk: bytes) -> None:
        complete, newline, rest = chunk.rpartition(b"\n")
        if newline:
            self._unfinished.append(complete)
            # A newline within a value is escaped, so these lines become one array.
            text = b"".join(self._unfinished).replace(b"\n", b",").decode()
            self.lines += _decoder.raw_decode(f"[{text}]")[0]
            self._unfinished.clear()
        self._unfinished.append(rest)

    def finish(self) -> Answer:
        return _cursor(self.lines)


def _cursor(lines: list[Any]) -> Answer:
    # The rows stand between a few lines at the start and a few at the end.
    answer = Answer(lines[0]["baton"])
    end = len(lines)
    is_complete = False
    while end > 1 and isinstance(lines[end - 1], dict):
        end -= 1
        if lines[end]["type"] in ("error", "step_error"):
            answer.error = from_json(lines[end]["error"])
        is_complete = is_complete or lines[end]["type"] == "step_end"
    if answer.error is None:
        if not is_complete:
            raise ConnectionError("the result ended before its last row")
        answer.results.append(Result(lines[1]["cols"], lines[2:end]))
    return answer
