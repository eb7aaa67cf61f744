"""A model, a transaction and a JSON lookup, with Django. In an existing project, you only change `DATABASES`."""

import os

import django
from django.conf import settings
from django.db import connection, models, transaction

settings.configure(
    DATABASES={
        "default": {
            "ENGINE": "syncline.django",
            "NAME": os.environ["SYNCLINE_URL"],
            "PASSWORD": os.environ.get("SYNCLINE_TOKEN", ""),
        }
    },
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
)
django.setup()


class Visitor(models.Model):
    profile = models.JSONField()
    visits = models.IntegerField(default=0)

    class Meta:
        app_label = "example"


# In a project, `manage.py migrate` does this.
with connection.schema_editor() as schema:
    schema.execute("DROP TABLE IF EXISTS example_visitor")
    schema.create_model(Visitor)

with transaction.atomic():
    Visitor.objects.create(profile={"name": "ada"})
    Visitor.objects.filter(profile__name="ada").update(visits=models.F("visits") + 1)
print(list(Visitor.objects.values_list("profile__name", "visits")))
