"""Usage: python3 burst_celery.py add|work. queues_burst_test.go describes the jobs."""

import sys
from datetime import datetime, timezone

import burst_jobs
from celery import Celery, current_task

app = Celery("burst_celery", broker=burst_jobs.URL)
app.conf.task_acks_late = True


@app.task(name="run", autoretry_for=[RuntimeError], default_retry_delay=1)
def run(number: int, text: str) -> None:
    burst_jobs.run(number, text, current_task.request.retries > 0)


def main() -> None:
    if sys.argv[1] == "add":
        due = datetime.now(timezone.utc)
        for number in burst_jobs.NUMBERS:
            run.apply_async((number, burst_jobs.payload(number)), eta=due)
    else:
        app.worker_main(["worker", "--pool=solo", "--without-gossip", "--without-mingle"])


if __name__ == "__main__":
    main()
