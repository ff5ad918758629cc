"""Usage: python3 burst_rq.py add|work. queues_burst_test.go describes the jobs."""

import sys
from datetime import datetime, timezone

import burst_jobs
from redis import Redis
from rq import Queue, Retry, SimpleWorker, get_current_job


def run(number: int, text: str) -> None:
    burst_jobs.run(number, text, get_current_job().retries_left == 0)


def add(queue: Queue) -> None:
    due, retry = datetime.now(timezone.utc), Retry(max=1, interval=1)
    for number in burst_jobs.NUMBERS:
        text = burst_jobs.payload(number)
        queue.enqueue_at(due, "burst_rq.run", number, text, retry=retry, result_ttl=0)


def main() -> None:
    redis = Redis.from_url(burst_jobs.URL)
    queue = Queue(connection=redis)
    if sys.argv[1] == "add":
        add(queue)
    else:
        SimpleWorker([queue], connection=redis).work(with_scheduler=True, logging_level="WARNING")


if __name__ == "__main__":
    main()
