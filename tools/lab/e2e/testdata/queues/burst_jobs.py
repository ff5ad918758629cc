"""The jobs of burst_rq.py and burst_celery.py. queues_burst_test.go describes them."""

import os

URL = "redis://127.0.0.1:" + os.environ["PORT"]
LARGE = int(os.environ["LARGE"])
NUMBERS = range(1, int(os.environ["JOBS"]) + 1)


def size(number: int) -> int:
    return 1_000_000 if number <= LARGE else 1000


def payload(number: int) -> str:
    return os.urandom(size(number) // 2).hex()


def record(event: str, number: int) -> None:
    with open(os.environ["LEDGER"], "a", encoding="ascii") as ledger:
        ledger.write(f"{event} {number}\n")


def run(number: int, text: str, is_retry: bool) -> None:
    assert len(text) == size(number)
    if number <= LARGE and not is_retry:
        record("failed", number)
        raise RuntimeError("not yet")
    record("ran", number)
