// Moves an amount between two accounts, once for each ID.

import type { Client, Transaction } from "miruvor";
import { withClient } from "./connect.js";

/**
 * Writes both balances and a receipt in one transaction. A second call with the same ID finds the
 * receipt and changes nothing, so it is safe to call again after any error.
 */
async function transfer(kv: Client, id: string, from: string, to: string, amount: bigint): Promise<void> {
  if (amount < 1 || from === to) throw new Error("a transfer needs a positive amount and two different accounts");
  const receiptKey = `bank/transfer/${id}`;
  const receipt = `${amount} from ${from} to ${to}`;

  // The function runs again if another client changes a key that it has read.
  await kv.transact(async (tx) => {
    const earlier = await tx.get(receiptKey);
    if (earlier?.text === receipt) return;
    if (earlier) throw new Error(`${id} is another transfer: ${earlier.text}`);
    await add(tx, from, -amount);
    await add(tx, to, amount); // an exception discards the write to the first account
    tx.put(receiptKey, receipt);
  });
}

async function add(tx: Transaction, account: string, amount: bigint): Promise<void> {
  const key = `bank/account/${account}`;
  const record = await tx.get(key);
  if (!record) throw new Error(`${account} has no account`);
  const balance = BigInt(record.text);
  if (balance + amount < 0) throw new Error(`${account} has only ${balance}`);
  tx.put(key, String(balance + amount));
}

const [id, from, to, amount] = process.argv.slice(2);
if (!amount) throw new Error("usage: transfer ID FROM TO AMOUNT");
await withClient((kv) => transfer(kv, id, from, to, BigInt(amount)));
console.log("done");
