package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/router/client"
)

// transfer writes both balances and a receipt in one transaction. A second call with the same ID
// finds the receipt and changes nothing, so it is safe to call again after any error.
func transfer(ctx context.Context, kv *client.Client, id, from, to string, amount int64) error {
	if amount < 1 || from == to {
		return errors.New("a transfer needs a positive amount and two different accounts")
	}
	receiptKey := []byte("bank/transfer/" + id)
	receipt := fmt.Sprintf("%d from %s to %s", amount, from, to)

	// Transact runs the function again if another client changes a key that it has read.
	return kv.Transact(ctx, func(tx *client.Tx) error {
		earlier, found, err := tx.Get(receiptKey)
		switch {
		case err != nil:
			return err
		case found && string(earlier.Value) != receipt:
			return fmt.Errorf("%s is another transfer: %s", id, earlier.Value)
		case found:
			return nil
		}
		if err := add(tx, from, -amount); err != nil {
			return err
		}
		if err := add(tx, to, amount); err != nil {
			return err // discards the write to the first account
		}
		tx.Put(receiptKey, []byte(receipt))
		return nil
	})
}

func add(tx *client.Tx, account string, amount int64) error {
	key := []byte("bank/account/" + account)
	record, found, err := tx.Get(key)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("%s has no account", account)
	}
	balance, err := strconv.ParseInt(string(record.Value), 10, 64)
	if err != nil {
		return err
	}
	if balance+amount < 0 {
		return fmt.Errorf("%s has only %d", account, balance)
	}
	tx.Put(key, strconv.AppendInt(nil, balance+amount, 10))
	return nil
}
