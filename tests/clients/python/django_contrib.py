"""Django's own applications, unchanged: `migrate` of auth, admin, contenttypes and sessions, and their first rows."""

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connections
from django.db.migrations.executor import MigrationExecutor
from harness import OTHER_URL, URL, check, eventually, run

ENGINE = "libsql.db.backends.sqlite3"
settings.configure(
    INSTALLED_APPS=[f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "sessions")],
    DATABASES={"default": {"ENGINE": ENGINE, "NAME": URL}, "other": {"ENGINE": ENGINE, "NAME": OTHER_URL}},
    SECRET_KEY="only for this test",
    USE_TZ=True,
)
django.setup()

# Models can be imported only after the setup.
from django.contrib.admin.models import ADDITION, LogEntry
from django.contrib.auth.models import Group, Permission, User
from django.contrib.sessions.backends.db import SessionStore
from django.contrib.sessions.models import Session


def assert_migrated(using):
    executor = MigrationExecutor(connections[using])
    assert executor.migration_plan(executor.loader.graph.leaf_nodes()) == []
    # Four for each of the six models.
    assert Permission.objects.using(using).count() == 24


@check
def contrib_migrates():
    call_command("migrate", verbosity=0)
    assert_migrated("default")
    eventually(lambda: assert_migrated("other"))


@check
def contrib_is_used_at_both_nodes():
    ada = User.objects.create_user("ada")
    editors = Group.objects.create(name="editors")
    editors.permissions.add(Permission.objects.get(codename="change_user"))
    ada.groups.add(editors)
    session = SessionStore()
    session["user"] = ada.pk
    session.create()

    found = eventually(lambda: Session.objects.using("other").get(pk=session.session_key))
    there = User.objects.using("other").get(pk=found.get_decoded()["user"])
    assert [it.codename for it in there.groups.get().permissions.all()] == ["change_user"]
    LogEntry.objects.using("other").create(user=there, object_repr="editors", action_flag=ADDITION)
    assert eventually(lambda: LogEntry.objects.get()).user == ada


run()
