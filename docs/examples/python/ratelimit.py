"""Allows a user LIMIT requests in a window of SECONDS. Exits with 3 if it denies one."""

import argparse
import sys

import connect
import miruvor


def allow(kv: miruvor.Client, user: str, limit: int, seconds: int) -> bool:
    """Counts a request, and returns whether it is within the limit.

    The first request creates the counter and its expiry in one step, so no crash leaves a counter
    that never expires. The client retries the transaction in its session, so a request counts once.
    """
    key = f"rate/{user}"
    result = kv.txn(
        compare={key: miruvor.Absent()},
        success=[miruvor.Put(key, "1", ttl=seconds)],
        failure=[miruvor.Increment(key)],
    )
    count = 1 if result.succeeded else result.outcomes[0].sum
    return count <= limit


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("user")
    parser.add_argument("limit", type=int)
    parser.add_argument("seconds", type=int)
    args = parser.parse_args()
    try:
        with connect.client() as kv:
            allowed = allow(kv, args.user, args.limit, args.seconds)
    except (miruvor.Error, ValueError) as error:
        sys.exit(str(error))
    print("allowed" if allowed else "denied")
    sys.exit(0 if allowed else 3)


if __name__ == "__main__":
    main()
