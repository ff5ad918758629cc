"""Usage: "python3 with_celery.py" adds tasks until it is killed; "celery --app=with_celery worker" runs them.

applications_test.go describes the environment.
"""

import itertools
import os
import ssl
import sys
import time

from celery import Celery

name, password, ca = (os.environ[key] for key in ("NAME", "PASSWORD", "CA"))
url = ";".join(f"sentinel://:{password}@127.0.0.1:{port}/0" for port in os.environ["SENTINELS"].split())
app = Celery("with_celery", broker=url)
app.conf.broker_use_ssl = {"ssl_ca_certs": ca, "ssl_cert_reqs": ssl.CERT_REQUIRED}
app.conf.broker_transport_options = {
    "master_name": name,
    "sentinel_kwargs": {"password": password, "ssl": True, "ssl_ca_certs": ca},
    "visibility_timeout": 5,
}
app.conf.task_acks_late = True


def record(event: str, number: int) -> None:
    with open(os.environ["LEDGER"], "a", encoding="ascii") as ledger:
        ledger.write(f"{event} {number}\n")


@app.task(name="run")
def run(number: int) -> None:
    record("ran", number)


def main() -> None:
    for number in itertools.count(1):
        time.sleep(0.5)
        try:
            run.delay(number)
        except Exception as error:  # the task is not acknowledged
            print(repr(error), file=sys.stderr)
        else:
            record("added", number)


if __name__ == "__main__":
    main()
