from django.http import JsonResponse
from django.urls import path

from shop.models import Product
from shop.tasks import measure, queue


def index(request):
    return JsonResponse({"products": list(Product.objects.order_by("-id").values("name", "size")[:20])})


def products(request):
    if request.method == "POST":
        product = Product.objects.create(name=request.POST["name"], photo=request.FILES["photo"])
        queue.enqueue(measure, product.id)
    return JsonResponse({"count": Product.objects.count(), "waiting": Product.objects.filter(size=None).count()})


urlpatterns = [path("", index), path("products", products)]
