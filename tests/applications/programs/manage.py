"""A Django project with the application `jobs`, whose tasks are queued by django-tasks-db."""

import os

from django.conf import settings
from django.core.management import execute_from_command_line

settings.configure(
    DATABASES={"default": {"ENGINE": "syncline.django", "NAME": os.environ["SYNCLINE_URL"]}},
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    INSTALLED_APPS=["django_tasks_db", "jobs"],
    TASKS={"default": {"BACKEND": "django_tasks_db.DatabaseBackend"}},
)
execute_from_command_line()
