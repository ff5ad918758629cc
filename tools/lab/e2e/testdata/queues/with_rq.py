"""Usage: python3 with_rq.py PORT PORT. Adds jobs through the first port and works on both.

Prints the name of each check that passes. The workers import this module for its jobs.
"""

import os
import subprocess
import sys
import time
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, Worker, get_current_job
from rq.job import Job


def double(n: int) -> int:
    return 2 * n


def worker_number() -> str:
    return os.environ["WORKER"]


def clock() -> float:
    return time.time()


def flaky() -> int:
    job = get_current_job()
    assert job
    attempt: int = job.connection.incr("attempts:" + job.id)
    if attempt < 3:
        raise RuntimeError("not yet")
    return attempt


def wait(job: Job, want: str = "finished") -> Job:
    while (status := job.get_status()) != want:
        assert status != "failed", job.latest_result().exc_string
        time.sleep(0.02)
    return job


def results(queue: Queue) -> None:
    job = queue.enqueue("with_rq.double", 21, retry=Retry(max=3))
    dependent = queue.enqueue("with_rq.double", 4, depends_on=job)
    assert wait(job).return_value() == 42 and wait(dependent).return_value() == 8

    worked: set[str] = set()
    while len(worked) < 2:
        jobs = [queue.enqueue("with_rq.worker_number") for _ in range(4)]
        worked.update(wait(job).return_value() for job in jobs)


def delayed(queue: Queue) -> None:
    due = int(time.time()) + 1  # rq schedules by whole seconds
    job = queue.enqueue_in(timedelta(seconds=1), "with_rq.clock")
    assert wait(job).return_value() >= due, "the job ran early"


def retried(queue: Queue) -> None:
    succeeding = queue.enqueue("with_rq.flaky", retry=Retry(max=2))
    failing = queue.enqueue("with_rq.flaky", retry=Retry(max=1))
    assert wait(succeeding).return_value() == 3
    assert "not yet" in wait(failing, "failed").latest_result().exc_string


def administration(queue: Queue) -> None:
    assert len(Worker.all(queue=queue)) == 2
    (failed,) = queue.failed_job_registry.get_job_ids()
    assert wait(queue.failed_job_registry.requeue(failed)).return_value() == 3
    idle = Queue("idle", connection=queue.connection)
    idle.enqueue_many([Queue.prepare_data("with_rq.clock") for _ in range(3)])
    assert len(idle) == 3 and idle.empty() == 3 and len(idle) == 0


def start_worker(number: int, port: str) -> "subprocess.Popen[bytes]":
    url = "redis://127.0.0.1:" + port
    command = [sys.executable, "-m", "rq.cli", "worker", "--with-scheduler", "--url", url]
    return subprocess.Popen(command, env={**os.environ, "WORKER": str(number)}, stdout=sys.stderr)


def main() -> None:
    workers = [start_worker(number, port) for number, port in enumerate(sys.argv[1:])]
    port = int(sys.argv[1])
    queue = Queue(connection=Redis("127.0.0.1", port))
    for check in results, delayed, retried, administration:
        check(queue)
        print(check.__name__, flush=True)
    for worker in workers:
        worker.terminate()
    assert [worker.wait() for worker in workers] == [0, 0]


if __name__ == "__main__":
    main()
