"""Appends rising numbers to the list $KEY in pipelines, until it is killed.

tools/lab/e2e/redis_cluster_test.go describes the environment.
"""

import itertools
import os
import sys
import time

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

BATCH = 10


def connect() -> RedisCluster:
    seeds = [seed.split(":") for seed in os.environ["SEEDS"].split()]
    return RedisCluster(
        startup_nodes=[ClusterNode(host, int(port)) for host, port in seeds],
        username=os.environ["NAME"],
        password=os.environ["PASSWORD"],
        ssl=True,
        ssl_ca_certs=os.environ["CA"],
        socket_timeout=3,
    )


client: RedisCluster | None = None
with open(os.environ["LEDGER"], "a", buffering=1) as ledger:
    for first in itertools.count(1, BATCH):
        numbers = range(first, first + BATCH)
        try:
            client = client or connect()
            pipeline = client.pipeline()
            for n in numbers:
                pipeline.rpush(os.environ["KEY"], n)
            pipeline.execute()
            ledger.writelines(f"added {n}\n" for n in numbers)
        except (RedisError, RedisClusterException, IndexError) as error:
            print(repr(error), file=sys.stderr)
            # redis-py 4.3 keeps the role of a promoted replica, and then finds no master.
            client = None
        time.sleep(0.1)
