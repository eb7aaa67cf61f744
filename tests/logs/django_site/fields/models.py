"""Every built-in field type, and the keys that applications commonly have."""

import uuid

from django.db import models


class Owner(models.Model):
    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    name = models.CharField(max_length=20, unique=True)


class Tag(models.Model):
    id = models.SmallAutoField(primary_key=True)


class Profile(models.Model):
    id = models.AutoField(primary_key=True)
    owner = models.OneToOneField(Owner, models.CASCADE)


class Reading(models.Model):
    pk = models.CompositePrimaryKey("owner_id", "at")
    owner = models.ForeignKey(Owner, models.CASCADE)
    at = models.DateTimeField()
    level = models.IntegerField()


class Thing(models.Model):
    owner = models.ForeignKey(Owner, models.CASCADE)
    tags = models.ManyToManyField(Tag)
    big = models.BigIntegerField()
    binary = models.BinaryField()
    flag = models.BooleanField()
    name = models.CharField(max_length=32)
    day = models.DateField()
    moment = models.DateTimeField()
    price = models.DecimalField(max_digits=8, decimal_places=2)
    wide = models.DecimalField(max_digits=20, decimal_places=5)
    duration = models.DurationField()
    email = models.EmailField()
    file = models.FileField()
    path = models.FilePathField(path="/")
    real = models.FloatField()
    address = models.GenericIPAddressField()
    image = models.ImageField()
    integer = models.IntegerField(db_default=7)
    document = models.JSONField()
    positive_big = models.PositiveBigIntegerField()
    positive = models.PositiveIntegerField()
    positive_small = models.PositiveSmallIntegerField()
    slug = models.SlugField()
    small = models.SmallIntegerField()
    text = models.TextField()
    time = models.TimeField()
    url = models.URLField()
    token = models.UUIDField(null=True)
    doubled = models.GeneratedField(
        expression=models.F("small") * 2, output_field=models.IntegerField(), db_persist=True
    )
