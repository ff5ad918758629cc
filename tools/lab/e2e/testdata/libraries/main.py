"""Usage: python3 main.py PORT PORT. Two instances of an application, one on each port."""
import queue
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import limits
import redis
import socketio
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches

urls = ["redis://127.0.0.1:" + port for port in sys.argv[1:]]
clients = [redis.from_url(url) for url in urls]
settings.configure(
    SECRET_KEY="test",
    SESSION_CACHE_ALIAS="0",
    CACHES={str(i): {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url} for i, url in enumerate(urls)},
)


def concurrently(n, f):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(f, [i % 2 for i in range(n)]))


def lock():
    def work(i):
        with clients[i].lock("py:lock", timeout=600, sleep=0.01) as held:
            clients[i].set("py:guarded", int(clients[i].get("py:guarded") or 0) + 1)
            assert held.extend(10) and held.reacquire()

    concurrently(10, work)
    assert clients[0].get("py:guarded") == b"10", "safety violation: two held the lock"


def watch():
    def add(pipe):
        n = int(pipe.get("py:watched") or 0)
        pipe.multi()
        pipe.set("py:watched", n + 1)

    concurrently(20, lambda i: clients[i].transaction(add, "py:watched"))
    assert clients[0].get("py:watched") == b"20", "safety violation: an update was lost"
    # A pipeline is a transaction by default.
    assert clients[0].pipeline().incr("py:watched").set("py:other", 1).get("py:none").execute() == [21, True, None]


def limiter():
    storages = [limits.storage.storage_from_string(url) for url in urls]
    windows = [limits.strategies.FixedWindowRateLimiter(storage) for storage in storages]
    allowed = concurrently(30, lambda i: windows[i].hit(limits.parse("10/hour"), "user"))
    assert sum(allowed) == 10, "safety violation: the limit did not hold"
    moving = [limits.strategies.MovingWindowRateLimiter(storage) for storage in storages]
    allowed = concurrently(30, lambda i: moving[i].hit(limits.parse("10/hour"), "other"))
    assert sum(allowed) == 10, "safety violation: the moving window did not hold"
    storages[0].reset()  # its script calls KEYS
    assert windows[1].hit(limits.parse("10/hour"), "user"), "reset() left the limit"


def sessions():
    session = SessionStore()
    session["user"] = "ada"
    session.save()
    settings.SESSION_CACHE_ALIAS = "1"
    key = session.session_key
    assert SessionStore(key)["user"] == "ada"
    session.flush()
    assert "user" not in SessionStore(key)


def cache():
    a, b = caches["0"], caches["1"]
    assert a.add("hits", 0) and not b.add("hits", 5)
    concurrently(30, lambda i: caches[str(i)].incr("hits"))
    assert b.get("hits") == 30, "safety violation: an increment was lost"
    pages = {f"page{i}": [i] for i in range(20)}  # set_many is a transaction
    a.set_many(pages)
    assert b.get_many(list(pages)) == pages


def pubsub():
    received = queue.Queue()

    class Server(socketio.Server):
        """Has one browser, which is the queue."""

        def start_background_task(self, target):
            threading.Thread(target=target, daemon=True).start()

        def _send_packet(self, browser, packet):
            received.put(packet.data)

    manager = Server(client_manager=socketio.RedisManager(urls[1]), async_mode="threading").manager
    manager.initialize()
    manager.connect("browser", "/")
    while clients[0].pubsub_numsub("socketio")[0][1] == 0:
        time.sleep(0.01)
    socketio.RedisManager(urls[0], write_only=True).emit("news", "hello")
    assert received.get(timeout=30) == ["news", "hello"]


for check in lock, watch, limiter, sessions, cache, pubsub:
    check()
    print(check.__name__, flush=True)
