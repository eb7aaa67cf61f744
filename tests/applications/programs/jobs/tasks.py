import time
import uuid

from django.tasks import task
from django_tasks_db.models import DBTaskResult

from .models import Delivery

BACKLOG = 20


@task
def deliver(key):
    print(f"attempt run-{key}", flush=True)
    Delivery.objects.create(key=key)
    print(f"acknowledged run-{key}", flush=True)


def produce():
    """Keeps the queue filled, so that the workers compete for its first task."""
    while True:
        for _ in range(BACKLOG - DBTaskResult.objects.ready().count()):
            key = uuid.uuid4().hex
            print(f"attempt enqueue-{key}", flush=True)
            deliver.enqueue(key)
            print(f"acknowledged enqueue-{key}", flush=True)
        time.sleep(0.1)
