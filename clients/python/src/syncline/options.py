"""Parses a connection's URL and options."""

import ipaddress
import math
import os
import re
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from .errors import ProgrammingError

_URL_FORM = "write http://HOST:PORT/DATABASE or https://HOST:PORT/DATABASE, with commas between several nodes"
_BOOLEANS = {"1": True, "on": True, "true": True, "0": False, "off": False, "false": False}


@dataclass(frozen=True)
class Address:
    """One node, with the path of the database on it."""

    uses_tls: bool
    host: str
    port: int
    path: str

    @property
    def authority(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, repr=False)
class Options:
    """The options that may also stand in the URL's query. It has no repr, which would show the token."""

    addresses: tuple[Address, ...]
    token: str | None = None
    ca: str | None = None
    read: str | None = None
    acknowledge: str | None = None
    foreign_keys: bool | None = None
    timeout: float | None = None
    connect_timeout: float = 5.0
    response_timeout: float = 60.0
    failover_timeout: float = 30.0
    node_functions: frozenset[str] = frozenset()


def parse(url: str, arguments: dict[str, Any]) -> Options:
    """Combines the URL's query with the arguments. An argument that is not None wins."""
    nodes, _, query = url.partition("?")
    given: dict[str, Any] = dict(parse_qsl(query, keep_blank_values=True))
    for name, value in arguments.items():
        if value is not None:
            given[name] = value
    checked = {name: _check(name, value) for name, value in given.items()}
    options = Options(_parse_addresses(nodes), **checked)
    # A token that is written into a plain URL may go where that URL says.
    if options.token and arguments.get("token") is not None:
        _refuse_plain_links(options.addresses)
    return options


def _refuse_plain_links(addresses: tuple[Address, ...]) -> None:
    """Follows the program's rule: no token goes to another machine without TLS, unless the user has said so."""
    if os.environ.get("SYNCLINE__TLS__MODE") == "external":
        return
    for address in addresses:
        if not address.uses_tls and not _is_this_machine(address.host):
            raise ProgrammingError(
                f"the token would be sent to {address.authority} unencrypted; use https://, or set "
                "SYNCLINE__TLS__MODE=external if a tunnel or a private network protects this link"
            )


def _is_this_machine(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified


def header_value(name: str, value: object) -> str:
    """Refuses what would break a request's head. The error omits the value, which may be a token."""
    if not isinstance(value, str) or not re.fullmatch(r"[ -~]*", value.strip()):
        raise ProgrammingError(f"{name} must be one line of ASCII text")
    return value.strip()


def boolean(name: str, value: object) -> bool:
    if str(value).lower() not in _BOOLEANS:
        raise ProgrammingError(f"{name} is {value!r}; write on or off")
    return _BOOLEANS[str(value).lower()]


def _check(name: str, value: Any) -> Any:
    if name in ("token", "read", "acknowledge"):
        return header_value(name, value) or None
    if name == "ca":
        return str(value) or None
    if name == "foreign_keys":
        return boolean(name, value)
    if name == "node_functions":
        return frozenset(str(value).lower().replace(",", " ").split())
    if name in ("timeout", "failover_timeout"):
        return _seconds(name, value)
    if name in ("connect_timeout", "response_timeout"):
        if _seconds(name, value) == 0:
            raise ProgrammingError(f"{name} must be more than 0 seconds")
        return _seconds(name, value)
    known = ", ".join(list(Options.__dataclass_fields__)[1:])
    raise ProgrammingError(f"the URL has the unknown option {name!r}; the options are {known}")


def _seconds(name: str, value: Any) -> float:
    try:
        seconds = float(value)
    except TypeError, ValueError:
        seconds = math.nan
    if not 0 <= seconds < math.inf:
        raise ProgrammingError(f"{name} is {value!r}; write a number of seconds")
    return seconds


def _parse_addresses(nodes: str) -> tuple[Address, ...]:
    """A node without a scheme takes that of the node before it. A database that is named once counts for all."""
    scheme = ""
    addresses = []
    for node in nodes.split(","):
        node = node.strip()
        if "://" in node:
            scheme, _, node = node.partition("://")
        addresses.append(_parse_address(scheme.lower(), node))
    paths = {address.path for address in addresses if address.path}
    if len(paths) > 1:
        raise ProgrammingError(f"the URL names several databases ({', '.join(sorted(paths))}); name one")
    path = paths.pop() if paths else ""
    return tuple(Address(address.uses_tls, address.host, address.port, path) for address in addresses)


def _parse_address(scheme: str, node: str) -> Address:
    if "@" in node:
        raise ProgrammingError("the URL has a user or password; pass a token instead")
    try:
        parts = urlsplit(f"//{node}")
        host = (parts.hostname or "").encode("idna").decode()
        port = parts.port
    except ValueError as error:
        raise ProgrammingError(f"{node!r} is not a node's address; {_URL_FORM}") from error
    if scheme not in ("http", "https") or not host or " " in host:
        raise ProgrammingError(f"{node!r} lacks a host, or the scheme http or https; {_URL_FORM}")
    uses_tls = scheme == "https"
    if port is None:
        port = 443 if uses_tls else 80
    return Address(uses_tls, host, port, quote(unquote(parts.path.rstrip("/"))))
