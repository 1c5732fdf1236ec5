from redis import Redis
from rq import Queue

from shop.models import Product

queue = Queue(connection=Redis("redis"))


def measure(product_id):
    product = Product.objects.get(id=product_id)
    product.size = product.photo.size
    product.save()
