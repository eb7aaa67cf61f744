"""A shop on Django's own backends, which knows nothing of Syncline. DATABASE_URL chooses the database.

`manage.py work NAME` serves customers until SIGTERM, and prints each change after its commit.
With APP=fields, the project has every field type instead, and the commands `fill` and `use`.
"""

import os
import sys
from urllib.parse import urlsplit

import django
import pymysql
from django.conf import settings
from django.core.management import execute_from_command_line

pymysql.install_as_MySQLdb()
url = urlsplit(os.environ["DATABASE_URL"])
database = {
    "ENGINE": "django.db.backends." + {"mysql": "mysql", "postgres": "postgresql", "sqlite": "sqlite3"}[url.scheme],
    "HOST": url.hostname,
    "PORT": url.port,
    "USER": url.username,
    "NAME": url.path if url.scheme == "sqlite" else url.path[1:],
}
app = os.environ.get("APP", "shop")
settings.configure(
    DATABASES={"default": database},
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "django.contrib.sessions", app],
    SECRET_KEY="only for tests",
    SILENCED_SYSTEM_CHECKS=["fields.E210"],  # An ImageField needs Pillow only to open images.
    TIME_ZONE="UTC",
)
django.setup()

if sys.argv[1] == "work":
    from shop.worker import work

    work(sys.argv[2])
elif sys.argv[1] in ("fill", "use"):
    from fields import usage

    getattr(usage, sys.argv[1])()
else:
    execute_from_command_line()
