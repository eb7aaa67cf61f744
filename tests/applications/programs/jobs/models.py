from django.db import models


class Delivery(models.Model):
    # Not unique, so that a doubled write shows.
    key = models.TextField()
