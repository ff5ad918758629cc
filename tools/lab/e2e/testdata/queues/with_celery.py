"""Usage: python3 with_celery.py PORT PORT. Adds tasks through the first port and works on both.

Prints the name of each check that passes. The workers import this module for its tasks.
"""

import os
import subprocess
import sys
import time

from celery import Celery, chord, current_task, group

url = "redis://127.0.0.1:" + (os.environ.get("PORT") or sys.argv[1])
app = Celery("with_celery", broker=url, backend=url)
app.conf.task_acks_late = True


@app.task
def double(n: int) -> int:
    return 2 * n


@app.task
def total(numbers: list[int]) -> int:
    return sum(numbers)


@app.task
def worker_name() -> str:
    return str(current_task.request.hostname)


@app.task
def clock() -> float:
    return time.time()


@app.task(autoretry_for=[RuntimeError], max_retries=2, default_retry_delay=0.05)
def flaky(failures: int) -> int:
    if current_task.request.retries < failures:
        raise RuntimeError("not yet")
    return int(current_task.request.retries)


def results() -> None:
    assert double.delay(21).get() == 42
    worked: set[str] = set()
    while len(worked) < 2:
        worked.update(group(worker_name.s() for _ in range(8))().get())


def delayed() -> None:
    due = time.time() + 0.5
    assert clock.apply_async(countdown=0.5).get() >= due, "the task ran early"


def retried() -> None:
    succeeding, failing = flaky.delay(2), flaky.delay(3)
    assert succeeding.get() == 2
    assert str(failing.get(propagate=False)) == "not yet" and failing.failed()


def flow() -> None:
    assert chord(double.s(n) for n in range(4))(total.s()).get() == 12


def administration() -> None:
    assert len(app.control.ping(limit=2, timeout=30)) == 2
    for _ in range(3):
        clock.apply_async(queue="idle")
    with app.connection() as connection:
        assert connection.default_channel.queue_purge("idle") == 3


def start_worker(number: int, port: str) -> "subprocess.Popen[bytes]":
    command = [sys.executable, "-m", "celery", "--app=with_celery", "worker", "--concurrency=1"]
    command.append(f"--hostname=worker{number}")
    return subprocess.Popen(command, env={**os.environ, "PORT": port}, stdout=sys.stderr)


def main() -> None:
    workers = [start_worker(number, port) for number, port in enumerate(sys.argv[1:])]
    for check in results, delayed, retried, flow, administration:
        check()
        print(check.__name__, flush=True)
    for worker in workers:
        worker.terminate()
    assert [worker.wait() for worker in workers] == [0, 0]


if __name__ == "__main__":
    main()
