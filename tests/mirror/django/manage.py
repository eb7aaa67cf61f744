"""A site of Django's own applications on Django's own SQLite backend, in the file that DATABASE names.

Besides Django's commands it has `visit PREFIX`, in which users sign up, log in and leave.
"""

import os
import sys

import django
from django.apps import apps
from django.conf import settings
from django.core.management import execute_from_command_line
from django.db import connection, transaction
from django.test import Client


def visit(prefix):
    group = apps.get_model("auth.Group").objects.create(name=prefix)
    group.permissions.set(apps.get_model("auth.Permission").objects.all())
    for number in range(30):
        name = f"{prefix}-{number}"
        with transaction.atomic():
            user = apps.get_model("auth.User").objects.create_user(name, first_name="Zoë")
            user.groups.add(group)
            page = apps.get_model("flatpages.FlatPage").objects.create(url=f"/{name}/", content=name * 50 * number)
            page.sites.add(settings.SITE_ID)
        browser = Client()
        browser.force_login(user)
        if number % 10 == 0:
            browser.logout()
            user.delete()
        # As Django does after each request.
        connection.close()


settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DATABASE"]}},
    INSTALLED_APPS=[f"django.contrib.{name}" for name in ("auth", "contenttypes", "flatpages", "sessions", "sites")],
    SECRET_KEY="only for tests",
    SITE_ID=1,
)
django.setup()
if sys.argv[1] == "visit":
    visit(sys.argv[2])
else:
    execute_from_command_line()
