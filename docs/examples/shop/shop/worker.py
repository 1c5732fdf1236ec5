import django
from rq import Worker

django.setup()

from shop.tasks import queue  # after setup, because it imports the models

Worker([queue], connection=queue.connection).work()
