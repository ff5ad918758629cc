"""Increments $KEY on the master and reads it from a replica, until it is killed.

tools/lab/e2e/applications_test.go describes the environment.
"""

import os
import sys
import threading
import time
from collections.abc import Callable

import redis


def repeat(event: str, call: Callable[[], int]) -> None:
    with open(os.environ["LEDGER"], "a", buffering=1) as ledger:
        while True:
            try:
                ledger.write(f"{event} {call()}\n")
            except redis.RedisError as error:
                print(error, file=sys.stderr)
            time.sleep(0.1)


name, key = os.environ["NAME"], os.environ["KEY"]
options = {
    "username": name,
    "password": os.environ["PASSWORD"],
    "ssl": True,
    "ssl_ca_certs": os.environ["CA"],
    "socket_timeout": 5,
}
addresses = [("127.0.0.1", int(port)) for port in os.environ["SENTINELS"].split()]
sentinel = redis.Sentinel(addresses, sentinel_kwargs=options, **options)
master, replica = sentinel.master_for(name), sentinel.slave_for(name)
threading.Thread(target=repeat, args=("added", lambda: master.incr(key))).start()
repeat("ran", lambda: int(replica.get(key) or 0))
