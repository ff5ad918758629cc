"""Moves an amount between two accounts, once for each ID."""

import argparse
import asyncio
import sys

import connect
import miruvor


async def transfer(kv: miruvor.AsyncClient, transfer_id: str, source: str, target: str, amount: int) -> None:
    """Writes both balances and a receipt in one transaction.

    A second call with the same ID finds the receipt and changes nothing, so it is safe to call
    again after any error.
    """
    if amount < 1 or source == target:
        raise ValueError("a transfer needs a positive amount and two different accounts")
    receipt_key = f"bank/transfer/{transfer_id}"
    receipt = f"{amount} from {source} to {target}"

    async def move(tx: miruvor.AsyncTransaction) -> None:
        if earlier := await tx.get(receipt_key):
            if earlier.text != receipt:
                raise ValueError(f"{transfer_id} is another transfer: {earlier.text}")
            return
        await add(tx, source, -amount)
        await add(tx, target, amount)  # an exception discards the write to the first account
        tx.put(receipt_key, receipt)

    # The function runs again if another client changes a key that it has read.
    await kv.transact(move)


async def add(tx: miruvor.AsyncTransaction, account: str, amount: int) -> None:
    key = f"bank/account/{account}"
    record = await tx.get(key)
    if record is None:
        raise ValueError(f"{account} has no account")
    balance = int(record.text)
    if balance + amount < 0:
        raise ValueError(f"{account} has only {balance}")
    tx.put(key, str(balance + amount))


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("id")
    parser.add_argument("source")
    parser.add_argument("target")
    parser.add_argument("amount", type=int)
    args = parser.parse_args()
    async with connect.async_client() as kv:
        await transfer(kv, args.id, args.source, args.target, args.amount)
    print("done")


if __name__ == "__main__":
    try:
        asyncio.run(main())
    except (miruvor.Error, ValueError) as error:
        sys.exit(str(error))
