"""Moves an amount between two accounts, once for each ID."""

import argparse
import random
import sys
import time

from miruvor import Answer, Error, txn


def transfer(transfer_id: str, source: str, target: str, amount: int) -> None:
    """Writes both balances and a receipt in one transaction.

    A second call with the same ID finds the receipt and changes nothing, so it is safe to call
    again after any error. A commit whose response was lost finds its receipt in the same way.
    """
    if amount < 1 or source == target:
        raise Error("a transfer needs a positive amount and two different accounts")
    receipt = f"{amount} from {source} to {target}"
    receipt_key = f"bank/transfer/{transfer_id}"
    source_key = f"bank/account/{source}"
    target_key = f"bank/account/{target}"

    for _ in range(100):
        reads = [{"op": "get", "key": key} for key in (receipt_key, source_key, target_key)]
        earlier, payer, payee = txn({"then": reads})["answers"]
        if earlier["found"]:
            if earlier["value"] != receipt:
                raise Error(f"{transfer_id} is another transfer: {earlier['value']}")
            return
        commit = txn({
            "compare": [
                {"key": receipt_key, "if_absent": True},
                {"key": source_key, "if_version": payer.get("version")},
                {"key": target_key, "if_version": payee.get("version")},
            ],
            "then": [
                {"op": "put", "key": source_key, "value": add(source, payer, -amount)},
                {"op": "put", "key": target_key, "value": add(target, payee, amount)},
                {"op": "put", "key": receipt_key, "value": receipt},
            ],
        })
        if commit["succeeded"]:
            return
        time.sleep(random.uniform(0, 0.05))  # a key has changed: read again
    raise Error("the accounts keep changing; run it again with the same ID")


def add(account: str, record: Answer, amount: int) -> str:
    """Returns the new balance."""
    if not record["found"]:
        raise Error(f"{account} has no account")
    balance = int(record["value"])
    if balance + amount < 0:
        raise Error(f"{account} has only {balance}")
    return str(balance + amount)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("id")
    parser.add_argument("source")
    parser.add_argument("target")
    parser.add_argument("amount", type=int)
    args = parser.parse_args()
    try:
        transfer(args.id, args.source, args.target, args.amount)
    except Error as error:
        sys.exit(str(error))
    print("done")


if __name__ == "__main__":
    main()
