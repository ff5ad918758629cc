// Moves an amount between two accounts, once for each ID.

import { setTimeout as sleep } from "node:timers/promises";
import { type Answer, txn } from "./miruvor.js";

/**
 * Writes both balances and a receipt in one transaction.
 *
 * A second call with the same ID finds the receipt and changes nothing, so it is safe to call
 * again after any error. A commit whose response was lost finds its receipt in the same way.
 */
async function transfer(id: string, from: string, to: string, amount: bigint): Promise<void> {
  if (amount < 1n || from === to) throw new Error("a transfer needs a positive amount and two different accounts");
  const receipt = `${amount} from ${from} to ${to}`;
  const receiptKey = `bank/transfer/${id}`;
  const fromKey = `bank/account/${from}`;
  const toKey = `bank/account/${to}`;
  const reads = [receiptKey, fromKey, toKey].map((key) => ({ op: "get" as const, key }));

  for (let attempt = 0; attempt < 100; attempt++) {
    const [earlier, payer, payee] = (await txn([], reads)).answers;
    if (earlier.found) {
      if (earlier.value !== receipt) throw new Error(`${id} is another transfer: ${earlier.value}`);
      return;
    }
    const commit = await txn(
      [
        { key: receiptKey, if_absent: true },
        { key: fromKey, if_version: payer.version },
        { key: toKey, if_version: payee.version },
      ],
      [
        { op: "put", key: fromKey, value: add(from, payer, -amount) },
        { op: "put", key: toKey, value: add(to, payee, amount) },
        { op: "put", key: receiptKey, value: receipt },
      ],
    );
    if (commit.succeeded) return;
    await sleep(Math.random() * 50); // a key has changed: read again
  }
  throw new Error("the accounts keep changing; run it again with the same ID");
}

/** Returns the new balance. */
function add(account: string, record: Answer, amount: bigint): string {
  if (!record.found) throw new Error(`${account} has no account`);
  const balance = BigInt(record.value);
  if (balance + amount < 0n) throw new Error(`${account} has only ${balance}`);
  return String(balance + amount);
}

const [id, from, to, amount] = process.argv.slice(2);
if (!amount) throw new Error("usage: transfer ID FROM TO AMOUNT");
await transfer(id, from, to, BigInt(amount));
console.log("done");
