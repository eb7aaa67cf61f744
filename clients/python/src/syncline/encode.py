"""Writes requests as JSON text."""

import base64
import math
from collections.abc import Iterable
from json.encoder import encode_basestring as quote
from typing import Any

from .adapters import adapt, adapters
from .errors import ProgrammingError
from .statement import Statement

GET_AUTOCOMMIT = '{"type":"get_autocommit"}'
CLOSE = '{"type":"close"}'
NEVER = '{"type":"or","conds":[]}'
"""A condition that never holds."""

_NULL = '{"type":"null"}'
_MAX_PLAIN = 2**63 - 1
_MIN_PLAIN = -_MAX_PLAIN


def statement(sql: str, arguments: str = "") -> str:
    return f'{{"sql":{quote(sql)}{arguments}}}'


def execute(sql: str, arguments: str = "") -> str:
    return f'{{"type":"execute","stmt":{statement(sql, arguments)}}}'


def sequence(sql: str) -> str:
    return f'{{"type":"sequence","sql":{quote(sql)}}}'


def batch(steps: Iterable[str]) -> str:
    return f'{{"type":"batch","batch":{{"steps":[{",".join(steps)}]}}}}'


def step(encoded_statement: str, condition: str | None = None) -> str:
    if condition is None:
        return f'{{"stmt":{encoded_statement}}}'
    return f'{{"stmt":{encoded_statement},"condition":{condition}}}'


def succeeded(step_index: int) -> str:
    return f'{{"type":"ok","step":{step_index}}}'


def with_stored_sql(sql: str, request: str) -> list[str]:
    """Wraps a request whose steps come from `stored_steps`. An earlier attempt may have left its text stored."""
    forget = '{"type":"close_sql","sql_id":0}'
    return [forget, f'{{"type":"store_sql","sql_id":0,"sql":{quote(sql)}}}', request, forget]


def stored_steps(rows: Iterable[str], first_index: int) -> list[str]:
    """A step for each row's arguments, which runs if the step before it has succeeded."""
    return [
        f'{{"stmt":{{"sql_id":0,"want_rows":false{row}}},"condition":{succeeded(before) if before >= 0 else "null"}}}'
        for before, row in enumerate(rows, start=first_index - 1)
    ]


def arguments(target: Statement, parameters: Any) -> str:
    """Returns the members that bind `parameters`, beginning with a comma."""
    if isinstance(parameters, dict):
        return _named_arguments(target, parameters)
    if not isinstance(parameters, (tuple, list)):
        if hasattr(parameters, "keys") and not hasattr(parameters, "count") and target.parameter_names:
            return _named_arguments(target, parameters)
        if not hasattr(parameters, "__getitem__") or not hasattr(parameters, "__len__"):
            raise ProgrammingError("parameters are of unsupported type")
        parameters = [parameters[index] for index in range(len(parameters))]
    if not parameters:
        return ""
    if plain := _plain_arguments(parameters):
        return plain
    values = [_value(value, place) for place, value in enumerate(parameters, start=1)]
    return f',"args":[{",".join(values)}]'


def _plain_arguments(parameters: Iterable[Any]) -> str | None:
    """Plain JSON is faster to write and to read. Returns None if a value needs an adapter, or its type."""
    values = []
    for value in parameters:
        kind = type(value)
        if kind in adapters:
            return None
        if kind is str:
            values.append(quote(value))
        elif (kind is int or kind is float) and _MIN_PLAIN <= value <= _MAX_PLAIN:
            values.append(repr(value))
        elif value is None:
            values.append("null")
        else:
            return None
    return f',"plain_args":[{",".join(values)}]'


def _named_arguments(target: Statement, parameters: Any) -> str:
    values = []
    for place, name in enumerate(target.parameter_names, start=1):
        try:
            value = parameters[name[1:]]
        except LookupError:
            raise ProgrammingError(f"You did not supply a value for binding parameter {name}.") from None
        values.append(f'{{"name":{quote(name)},"value":{_value(value, place)}}}')
    return f',"named_args":[{",".join(values)}]'


def _value(value: Any, place: int) -> str:
    value = adapt(value)
    if value is None:
        return _NULL
    if isinstance(value, str):
        return f'{{"type":"text","value":{quote(value)}}}'
    if isinstance(value, int):
        if not -(2**63) <= value < 2**63:
            raise OverflowError("Python int too large to convert to SQLite INTEGER")
        return f'{{"type":"integer","value":"{int.__repr__(value)}"}}'
    if isinstance(value, float):
        return _float(value)
    try:
        data = memoryview(value)
    except TypeError:
        message = f"Error binding parameter {place}: type '{type(value).__name__}' is not supported"
        raise ProgrammingError(message) from None
    return f'{{"type":"blob","base64":"{base64.b64encode(data).decode()}"}}'


def _float(value: float) -> str:
    if math.isfinite(value):
        return f'{{"type":"float","value":{float.__repr__(value)}}}'
    # SQLite stores NaN as NULL.
    if math.isnan(value):
        return _NULL
    return f'{{"type":"float","value":"{"Infinity" if value > 0 else "-Infinity"}"}}'
