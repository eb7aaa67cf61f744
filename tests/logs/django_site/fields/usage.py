"""Fills the models, and reports what the ORM answers as one line of JSON."""

import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

from django.db import connection, transaction
from django.db.models import F, Max, Sum

from .models import Owner, Profile, Reading, Tag, Thing

OWNERS = [UUID(f"{digit}b7e2c1a-5d3f-4e8a-9c21-7f6a5b4c3d2{digit}") for digit in "0a5f"]
# As text, each list of numbers would have another order. The last value is for the row that is inserted after the move.
VALUES = {
    "big": [9, 2**63 - 1, -(2**40), 100],
    "binary": [b"", b"\x00\xff", b"abc", b"\x80"],
    "flag": [True, False, True, False],
    "name": ["élan", "pen ", "0b7e2c1a5d3f4e8a9c217f6a5b4c3d2e", "😀"],
    "day": [date(2024, 2, 29), date(1969, 12, 31), date(2100, 1, 1), date(2000, 1, 1)],
    "moment": [datetime(2024, 5, 6, 7, 8, 9, micros, UTC) for micros in (120000, 0, 123456, 500)],
    "price": [Decimal(it) for it in ("9.50", "100", "-0.01", "40.10")],
    "wide": [Decimal(it) for it in ("9.5", "1234567890.12345", "100", "0.00001")],
    "duration": [timedelta(seconds=9), timedelta(400, 5, 120000), timedelta(microseconds=-1), timedelta(days=1)],
    "email": [f"{it}@example.com" for it in "badc"],
    "file": [f"files/{it}" for it in "badc"],
    "path": [f"/{it}" for it in "badc"],
    "real": [0.1, 1e300, -2.5, 100.0],
    "address": ["192.0.2.7", "2001:db8::1", "::ffff:192.0.2.1", "10.0.0.1"],
    "image": [f"{it}.png" for it in "badc"],
    "integer": [9, 2**31 - 1, -5, 100],
    "document": [{"a": 1, "b": ["é", None]}, [1.5, 'say "a, b"'], {"a": 2}, {"a": {"c": True}}],
    "positive_big": [9, 2**63 - 1, 0, 100],
    "positive": [9, 2**31 - 1, 0, 100],
    "positive_small": [9, 32767, 0, 100],
    "slug": ["b", "a", "d", "c"],
    "small": [9, 1000, -5, 100],
    "text": ["", "line\nbreak", "9.50", "x" * 999],
    "time": [time(7, 8, 9, 120000), time(0), time(23, 59, 59, 999999), time(7, 8, 9)],
    "url": [f"https://example.com/{it}" for it in "badc"],
    "token": [*OWNERS[1:3], None, OWNERS[0]],
}
# Django's own engines disagree on the order of these.
UNORDERED = {"name", "address", "document", "text", "token", "binary"}


def insert(at):
    owner = Owner.objects.create(id=OWNERS[at], name=f"owner {at}")
    Profile.objects.create(owner=owner)
    Reading.objects.create(owner=owner, at=VALUES["moment"][at], level=at)
    thing = Thing.objects.create(owner_id=OWNERS[at // 2], **{name: values[at] for name, values in VALUES.items()})
    thing.tags.add(Tag.objects.create())


def fill():
    for at in range(3):
        insert(at)


def shown(value):
    if isinstance(value, Decimal):
        return f"{value.normalize():f}"
    return repr(bytes(value) if isinstance(value, memoryview) else value)


def answers():
    def ids(things):
        return list(things.values_list("id", flat=True))

    things = Thing.objects.order_by("id")
    for name, values in VALUES.items():
        yield f"read {name}", [shown(it) for it in things.values_list(name, flat=True)]
        yield f"find {name}", [ids(things.filter(**{name: value})) for value in values]
        if name not in UNORDERED:
            yield f"filter {name}", [ids(things.filter(**{f"{name}__gt": value})) for value in values]
            yield f"sort {name}", ids(things.order_by(name, "id"))
    yield "generated", ids(things.filter(doubled__gt=18))
    yield "key of a document", ids(things.filter(document__a=2))
    yield "part of a time", ids(things.filter(moment__hour=7, day__year=2024))
    yield "arithmetic", [shown(it) for it in things.values_list(F("moment") + F("duration"), flat=True)]
    totals = things.aggregate(Sum("price"), Max("wide"), Max("positive_big"), Sum("duration"))
    yield "aggregates", [shown(it) for it in totals.values()]
    yield "join", list(things.values_list("owner__name", "owner__profile", "tags"))
    yield "by key", [Owner.objects.filter(pk=it).count() for it in OWNERS]
    keys = zip(OWNERS, VALUES["moment"], strict=True)
    yield "by composite key", [Reading.objects.filter(pk=it).count() for it in keys]


def use():
    """Asks before and after writes. Those are rolled back, but use up ids, so call this once for each database."""
    report = {"before": dict(answers())}
    with transaction.atomic():
        insert(3)
        for model in (Owner, Reading, Thing):
            for row in model.objects.all():
                row.save(force_update=True)
        Thing.objects.filter(owner=OWNERS[0]).update(price=F("price") + 1, small=F("small") + 1, wide=F("wide") * 2)
        Owner.objects.get(pk=OWNERS[2]).delete()
        connection.check_constraints()
        report["after"] = dict(answers())
        transaction.set_rollback(True)
    print(json.dumps(report))
