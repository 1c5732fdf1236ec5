from django.db import models


class Product(models.Model):
    name = models.TextField()
    photo = models.FileField()
    size = models.BigIntegerField(null=True)
