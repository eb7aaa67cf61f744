"""Inserts five rows with generated keys at each of many writers: writers.py CLIENT URL..."""

import sys

CLIENT, *URLS = sys.argv[1:]
INSERT = "INSERT INTO prisma_person (name) VALUES (?)"
NAMES = {url: [f"{CLIENT} {url} {n}" for n in range(5)] for url in URLS}


def with_libsql():
    import libsql

    for url, names in NAMES.items():
        db = libsql.connect(url)
        db.executemany(INSERT, [(name,) for name in names])
        db.commit()


def with_libsql_client():
    import libsql_client

    for url, names in NAMES.items():
        with libsql_client.create_client_sync(url.replace("http", CLIENT.rsplit("-", 1)[1])) as db:
            db.batch([(INSERT, [name]) for name in names])


def with_sqlalchemy():
    import sqlalchemy as sa

    people = sa.table("prisma_person", sa.column("name"))
    for url, names in NAMES.items():
        with sa.create_engine(url.replace("http", "sqlite+libsql")).begin() as db:
            db.execute(people.insert(), [{"name": name} for name in names])


def with_django():
    import django
    from django.conf import settings
    from django.db import connections, models

    databases = {url: {"ENGINE": "libsql.db.backends.sqlite3", "NAME": url.replace("http", "ws")} for url in URLS}
    settings.configure(DATABASES={"default": databases[URLS[0]], **databases}, USE_TZ=True)
    django.setup()

    class Person(models.Model):
        name = models.TextField()

        class Meta:
            app_label = "prisma"

    try:
        for url, (first, *more) in NAMES.items():
            Person.objects.using(url).create(name=first)
            Person.objects.using(url).bulk_create(Person(name=name) for name in more)
    finally:
        connections.close_all()


{"libsql-py": with_libsql, "sqlalchemy": with_sqlalchemy, "django": with_django}.get(CLIENT, with_libsql_client)()
