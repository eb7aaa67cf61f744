"""Retries the outermost `atomic()` block in Django.

The block adds 1 to a counter of 100. During its first attempt, another connection adds 10.
The database needs `transactions = "concurrent"`.
"""

import os

import django
from django.conf import settings
from django.db import DatabaseError, connections, transaction

database = {"ENGINE": "syncline.django", "NAME": os.environ["SYNCLINE_URL"]}
settings.configure(DATABASES={"default": database, "other": dict(database)})
django.setup()
cursor, other = connections["default"].cursor(), connections["other"].cursor()
other.execute("DROP TABLE IF EXISTS counter")
other.execute("CREATE TABLE counter AS SELECT 100 AS n")

for attempt in range(1, 21):
    try:
        with transaction.atomic():
            (n,) = cursor.execute("SELECT n FROM counter").fetchone()
            if attempt == 1:
                other.execute("UPDATE counter SET n = n + 10")
            cursor.execute("UPDATE counter SET n = %s", [n + 1])
        break
    except DatabaseError as error:
        if "SQLITE_BUSY_SNAPSHOT" not in str(error) or attempt == 20:
            raise
print(f"Django: {attempt} attempts, {other.execute('SELECT n FROM counter').fetchone()[0]}")
connections.close_all()
