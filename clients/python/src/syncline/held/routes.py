"""The requests about held transactions.

Each call has a socket of its own. So threads, tasks and forked processes can share a client, a long wait delays no
other call, and a cancelled call leaves nothing to clean up.

A decision is repeated only if it cannot have run. A repeat would do no harm, but its HELD_UNKNOWN would tell the caller
that somebody else had decided.
"""

import dataclasses
import json
import math
from collections.abc import Callable, Iterable, Mapping
from typing import Any
from urllib.parse import urlencode

from .. import decode, encode, options, statement
from ..adapters import adapt
from ..cursor import Parameters
from ..errors import Error, ProgrammingError, from_json, make_error
from ..nodes import Failover, NodeFailure, Nodes
from ..waiting import Waiter
from .entries import Entry, ListedEntry, ReplayReport, parse_entry, parse_list, parse_report

Statements = str | Iterable[str | tuple[str, Parameters]]
"""A script, or single statements with or without parameters."""
Progress = Callable[[int, int], object]
"""Gets the number of entries that are done, and their total."""

_SESSION_OPTIONS = ("read", "acknowledge", "foreign_keys", "timeout")


class Routes:
    def __init__(self, url: str, arguments: dict[str, Any], waiter: Waiter) -> None:
        self._options = _admin_options(options.parse(url, arguments))
        self._nodes = Nodes(self._options, waiter)

    async def entries(self, after: str | None = None, wait: float = 0) -> tuple[list[ListedEntry], str]:
        """Returns the list and its state, once that state differs from `after` or `wait` seconds have passed."""
        query = f"?wait={max(1, math.ceil(wait * 1000))}ms"
        if after and wait > 0:
            query += "&" + urlencode({"after": after})
        return await self._call(query, None, _json(parse_list), wait)

    async def get(self, id: int) -> Entry:
        return await self._call(f"/{id:d}", None, _json(parse_entry))

    async def sql(self, id: int) -> str:
        return await self._call(f"/{id:d}/sql", None, _json(lambda answer: str(answer["sql"])))

    async def resolve(self, id: int, statements: Statements) -> None:
        if isinstance(statements, str):
            body = json.dumps({"sql": statements})
        else:
            body = f'{{"statements":[{",".join(map(_statement, statements))}]}}'
        await self._call(f"/{id:d}/resolve", body, _json(lambda answer: answer["position"]))

    async def discard(self, id: int, dependents: bool) -> list[int]:
        body = json.dumps({"dependents": dependents})
        return await self._call(f"/{id:d}/discard", body, _json(lambda answer: [id, *answer.get("dependents", ())]))

    async def replay(self, id: int, force: bool, values: Mapping[str, Any] | None) -> list[str]:
        body = json.dumps({"force": force, "set": _literals(values)})
        return await self._call(f"/{id:d}/replay", body, _json(lambda answer: list(answer["warnings"])))

    async def replay_all(
        self, dry_run: bool, force: bool, values: Mapping[str, Any] | None, progress: Progress | None
    ) -> ReplayReport:
        body = json.dumps({"dry_run": dry_run, "force": force, "set": _literals(values)})
        try:
            return await self._call("/replay", body, lambda: _ReplayLines(progress))
        except _CallbackFailure as failure:
            raise failure.args[0] from None

    async def _call[T](
        self, route: str, body: str | None, parser: Callable[[], decode.Parser[T]], wait: float = 0
    ) -> T:
        """A request with a body is a decision."""
        method = "GET" if body is None else "POST"
        timeout = self._options.response_timeout + wait
        nodes = self._nodes.clone()
        failover = None
        while True:
            try:
                result, _ = await nodes.request(method, route, "", (body or "").encode(), timeout, parser())
                return result
            except NodeFailure as failure:
                if failure.may_have_run and body is not None:
                    raise _outcome_unknown(failure) from failure.__cause__
                # The time for a failover starts now, so that a long wait does not use it up.
                failover = failover or Failover(nodes, self._options)
                if not await failover.prepare_retry(failure):
                    raise failure.error from failure.__cause__
            except Error as error:
                if error.code in ("NOT_FOUND", "METHOD_NOT_ALLOWED"):
                    raise _wrong_address() from error
                raise
            finally:
                nodes.disconnect()
                # Later reads go to the node that took the decision.
                self._nodes = nodes


class _CallbackFailure(Exception):
    """Carries the application's exception past the code that would take it for a failure of the node."""


class _ReplayLines:
    def __init__(self, progress: Progress | None) -> None:
        self._progress = progress
        self._unfinished = bytearray()
        self._report: ReplayReport | None = None

    def feed(self, chunk: bytes) -> None:
        self._unfinished += chunk
        if b"\n" in chunk:
            *lines, self._unfinished = self._unfinished.split(b"\n")
            for line in lines:
                self._read(json.loads(line))

    def finish(self) -> ReplayReport:
        if self._report is None:
            raise ConnectionError("the response ended before its report")
        return self._report

    def _read(self, line: Any) -> None:
        if line["type"] == "error":
            raise from_json(line["error"])
        if line["type"] == "report":
            self._report = parse_report(line)
        elif line["type"] == "progress" and self._progress is not None:
            try:
                self._progress(line["done"], line["total"])
            except Exception as error:
                raise _CallbackFailure(error) from None


def _admin_options(given: options.Options) -> options.Options:
    for name in _SESSION_OPTIONS:
        if getattr(given, name) is not None:
            raise ProgrammingError(f"the option {name} applies only to connections; leave it out")
    prefix, _, database = given.addresses[0].path.rpartition("/")
    if not database:
        raise ProgrammingError("the URL names no database; write the admin address and the name: http://HOST:8079/main")
    path = f"{prefix}/v1/databases/{database}/held"
    addresses = tuple(dataclasses.replace(address, path=path) for address in given.addresses)
    return dataclasses.replace(given, addresses=addresses)


def _json[T](parse: Callable[[Any], T]) -> Callable[[], decode.Parser[T]]:
    return lambda: decode.WholeBody(lambda body: parse(json.loads(body)))


def _wrong_address() -> Error:
    hint = "nothing was changed; use the node's admin address"
    return make_error("NOT_FOUND", "this address does not offer that call for held transactions", hint)


def _outcome_unknown(failure: NodeFailure) -> Exception:
    if failure.error.code == "OUTCOME_UNKNOWN":
        return failure.error
    message = f"the decision may have been committed ({failure.error})"
    return make_error("OUTCOME_UNKNOWN", message, "you can repeat the call, because an entry is decided only once")


def _statement(item: object) -> str:
    match item:
        case str(sql):
            return encode.statement(sql)
        case (str(sql), parameters):
            return encode.statement(sql, encode.arguments(statement.classify(sql), parameters))
    raise ProgrammingError("a statement must be a string, or a pair of a string and its parameters")


def _literals(values: Mapping[str, Any] | None) -> dict[str, str | float | None]:
    return {column: _literal(column, adapt(value)) for column, value in (values or {}).items()}


def _literal(column: str, value: Any) -> str | float | None:
    """Quotes all text, because the node would read "7" as a number, and "NULL" as no value."""
    if value is None:
        return None
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    if isinstance(value, int) and -(2**63) <= value < 2**63:
        return value
    if isinstance(value, float) and math.isfinite(value):
        return value
    if isinstance(value, (bytes, bytearray, memoryview)):
        return f"x'{value.hex()}'"
    raise ProgrammingError(f"the value of {column} must be None, text, bytes, a 64-bit integer or a finite float")
