"""A Django site on Django's own SQLite backend, with the file `app.db`. It connects for each request, by default.

This file is both its `manage.py` and its ASGI module.
"""

import json
import uuid

from django.conf import settings
from django.contrib.auth import get_user_model
from django.core.asgi import get_asgi_application
from django.core.management import execute_from_command_line
from django.http import JsonResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db", "OPTIONS": {"timeout": 60}}},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    LOGGING={"version": 1, "handlers": {"log": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["log"]}},
    ROOT_URLCONF=__name__,
    SECRET_KEY="only for tests",
)


def members(request):
    """The last name is not unique, so that a request that runs twice shows."""
    users = get_user_model().objects
    if request.method == "POST":
        user = users.create_user(str(uuid.uuid4()), last_name=json.loads(request.body)["name"])
        return JsonResponse({"id": user.pk}, status=201)
    return JsonResponse(list(users.order_by("-pk").values_list("last_name", flat=True)[:10]), safe=False)


urlpatterns = [path("members", members)]
application = get_asgi_application()

if __name__ == "__main__":
    execute_from_command_line()
