import uuid

from django.db import models


class Customer(models.Model):
    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    name = models.CharField(max_length=40, unique=True)
    referrer = models.ForeignKey("self", models.SET_NULL, null=True)
    photo = models.BinaryField()


class Order(models.Model):
    customer = models.ForeignKey(Customer, models.CASCADE)
    placed = models.DateTimeField(auto_now_add=True)
    due = models.DateField(auto_now_add=True)
    is_paid = models.BooleanField(default=False)
    details = models.JSONField()


class Line(models.Model):
    order = models.ForeignKey(Order, models.CASCADE)
    price = models.DecimalField(max_digits=8, decimal_places=2)
    quantity = models.PositiveIntegerField()
    weight = models.FloatField()
