"""Adds up all accounts, also while transfers go on."""

import sys

import connect
import miruvor


def audit(kv: miruvor.Client) -> int:
    """A snapshot has each transfer whole or not at all."""
    with kv.snapshot("bank/account/") as accounts:
        return sum(int(record.text) for record in accounts.scan())


def main() -> None:
    try:
        with connect.client() as kv:
            print(audit(kv))
    except (miruvor.Error, ValueError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
