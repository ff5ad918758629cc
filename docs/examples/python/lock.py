"""Runs a command while it holds a lock, and passes the lock's version in $FENCING_VERSION."""

import argparse
import os
import subprocess
import sys

import connect
import miruvor


def run_locked(kv: miruvor.Client, name: str, seconds: int, command: list[str]) -> int:
    """The client renews the lock. If it is lost nevertheless, the block ends with ClaimLostError."""
    with kv.lock(f"lock/{name}", ttl=seconds, timeout=60) as claim:
        child = subprocess.Popen(command, env=os.environ | {"FENCING_VERSION": str(claim.fence)})
        while child.poll() is None:
            if claim.wait(timeout=0.1):
                child.terminate()
                break
        return child.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name")
    parser.add_argument("seconds", type=int)
    parser.add_argument("command")
    parser.add_argument("arguments", nargs=argparse.REMAINDER)
    args = parser.parse_args()
    try:
        with connect.client() as kv:
            sys.exit(run_locked(kv, args.name, args.seconds, [args.command, *args.arguments]))
    except (miruvor.Error, OSError, ValueError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
