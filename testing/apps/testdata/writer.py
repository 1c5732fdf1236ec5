"""Writes the numbers 0, 1, 2… to a database over a kept connection, and prints each that is acknowledged.

The libraries keep their defaults. After an error it connects again, and checks that no acknowledged number is lost, where the
database promises that.
"""
import base64
import http.client
import json
import random
import sys
import time


def patroni(count):
    import psycopg2
    connection = psycopg2.connect("postgresql://postgres:secret@pg1,pg2,pg3/postgres?target_session_attrs=read-write&connect_timeout=3")
    connection.autocommit = True
    cursor = connection.cursor()
    cursor.execute("CREATE TABLE IF NOT EXISTS t (n int); SELECT count(DISTINCT n) FROM t")
    if cursor.fetchone()[0] < count:
        print("lost")
    return lambda n: cursor.execute("INSERT INTO t VALUES (%s)", [n])


def etcd(count):
    connection = http.client.HTTPConnection(random.choice(["m1", "m2", "m3"]), 2379)

    def call(verb, n):
        connection.request("POST", "/v3/kv/" + verb, json.dumps({"key": base64.b64encode(b"%d" % n).decode()}))
        answer = json.load(connection.getresponse())
        if "header" not in answer:
            raise OSError(answer)
        return answer

    if count > 0 and "kvs" not in call("range", count - 1):
        print("lost")
    return lambda n: call("put", n)


def rediscluster(count):
    import redis
    cluster = redis.RedisCluster("m1", 6379)
    if count > 0 and cluster.get(count - 1) is None:
        print("lost")
    return lambda n: cluster.set(n, n)


def sentinel(count):
    import redis
    master = redis.Sentinel([(name, 26379) for name in ["m1", "m2", "m3"]]).master_for("main")
    return lambda n: master.set(n, n)


count = 0
while True:
    try:
        write = globals()[sys.argv[1]](count)
        while True:
            write(count)
            print("written", count)
            count += 1
            time.sleep(0.1)
    except Exception as error:
        print(repr(error))
        time.sleep(0.5)
