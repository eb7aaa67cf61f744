import json
import signal
import time
from decimal import Decimal
from random import Random
from threading import Event

from django.contrib.auth.models import Permission, User
from django.contrib.sessions.backends.db import SessionStore
from django.db import transaction

from shop.models import Customer, Order


def place_order(random, worker):
    name = f"{worker} Zoë 🛒 {random.randrange(40)}"
    referrer = Customer.objects.filter(name__startswith=worker).first()
    customer, _ = Customer.objects.get_or_create(name=name, defaults={"referrer": referrer, "photo": b"\0\xff"})
    user, _ = User.objects.get_or_create(username=name)
    user.user_permissions.set(random.sample(list(Permission.objects.all()), 2))
    order = customer.order_set.create(details={"to": name, "gift": [True, None, 1.5]})
    for quantity in range(1, 3):
        order.line_set.create(price=Decimal(random.randrange(9999)) / 100, quantity=quantity, weight=random.random())
    session = SessionStore()
    session["order"] = order.id
    session.create()
    return order


def serve(random, worker):
    """Returns an order's id and its new state."""
    order = Order.objects.filter(customer__name__startswith=worker, is_paid=False).last()
    state = random.choice(["placed", "placed", "paid", "cancelled"]) if order else "placed"
    if state == "placed":
        order = place_order(random, worker)
    elif state == "paid":
        order.is_paid = True
        order.save()
    else:
        Order.objects.filter(id=order.id).delete()
    return order.id, state


def acknowledge(order, state):
    print(json.dumps({"order": order, "state": state}), flush=True)


def work(worker):
    random = Random(worker)
    stop = Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    while not stop.is_set():
        time.sleep(0.02)
        with transaction.atomic():
            change = serve(random, worker)
        acknowledge(*change)
    # The highest id is then in no row, so only the counter keeps it from being used again.
    last = place_order(random, worker).id
    acknowledge(last, "placed")
    Order.objects.filter(id=last).delete()
    acknowledge(last, "cancelled")
