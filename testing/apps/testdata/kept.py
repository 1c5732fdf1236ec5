"""Servers, and clients that keep their connections with the libraries' defaults. Each client prints the servers that have answered it."""
import concurrent.futures
import socket
import sys
import threading
import time

import grpc
import psycopg2
import redis


def serve():
    name = socket.gethostname().encode()
    server = grpc.server(concurrent.futures.ThreadPoolExecutor())
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("s", {"name": grpc.unary_unary_rpc_method_handler(lambda *_: name)})])
    server.add_insecure_port("0.0.0.0:50051")
    server.start()

    local = redis.Redis()
    local.set("name", name)
    local.lpush("queue", name)
    while True:
        local.publish("news", name)
        time.sleep(0.2)


def pool():
    while True:
        yield cache.get("name")


def worker():
    while True:
        yield cache.brpop("queue")[1]


def subscriber():
    news = cache.pubsub(ignore_subscribe_messages=True)
    news.subscribe("news")
    for message in news.listen():
        yield message["data"]


def channel():
    while True:
        yield call(b"", timeout=2)


def libpq():
    cursor = psycopg2.connect("host=server user=postgres").cursor()
    while True:
        cursor.execute("SHOW cluster_name")
        yield cursor.fetchone()[0].encode()


def follow(client):
    last = None
    while True:
        try:
            for name in client():
                if name != last:
                    sys.stdout.write("%s %s\n" % (client.__name__, name.decode()))
                    last = name
                time.sleep(0.1)
        except Exception:
            time.sleep(0.5)


if sys.argv[1] == "serve":
    serve()

cache = redis.Redis("server")
call = grpc.insecure_channel("server:50051").unary_unary("/s/name")
for client in pool, worker, subscriber, channel, libpq:
    threading.Thread(target=follow, args=[client]).start()
