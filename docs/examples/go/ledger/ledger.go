package main

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strconv"

	"github.com/miruvor/miruvor/router/client"
)

type account string // such as "ann/cash"

func (a account) customer() string { return path.Dir(string(a)) }
func (a account) key() []byte      { return append(accountsOf(a.customer()), path.Base(string(a))...) }

func accountsOf(customer string) []byte { return []byte("account/{" + customer + "}/") }
func historyOf(customer string) []byte  { return []byte("history/{" + customer + "}/") }

func open(ctx context.Context, kv *client.Client, a account, balance int) error {
	return kv.Transact(ctx, func(tx *client.Tx) error {
		accounts := 0
		for record, err := range tx.Scan(client.Range{Prefix: accountsOf(a.customer())}) {
			if err != nil {
				return err
			}
			if bytes.Equal(record.Key, a.key()) {
				return fmt.Errorf("%s exists already", a)
			}
			accounts++
		}
		if accounts >= 3 {
			return fmt.Errorf("%s has three accounts already", a.customer())
		}
		tx.Put(a.key(), []byte(strconv.Itoa(balance)))
		return nil
	})
}

func transfer(ctx context.Context, kv *client.Client, id string, from, to account, amount int) error {
	receipt := []byte("transfer/" + id)
	text := fmt.Appendf(nil, "%s: %d from %s to %s", id, amount, from, to)
	return kv.Transact(ctx, func(tx *client.Tx) error {
		earlier, done, err := tx.Get(receipt)
		if err != nil {
			return err
		}
		if done && !bytes.Equal(earlier.Value, text) {
			return fmt.Errorf("the ID is taken by %s", earlier.Value)
		}
		if done {
			return nil
		}
		if err := add(tx, from, -amount); err != nil {
			return err
		}
		if err := add(tx, to, amount); err != nil {
			return err
		}
		tx.Put(receipt, text)
		tx.Put(append(historyOf(from.customer()), id...), receipt)
		tx.Put(append(historyOf(to.customer()), id...), receipt)
		return nil
	})
}

func add(tx *client.Tx, a account, amount int) error {
	record, found, err := tx.Get(a.key())
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("%s does not exist", a)
	}
	balance, err := strconv.Atoi(string(record.Value))
	if err != nil {
		return err
	}
	if balance+amount < 0 {
		return fmt.Errorf("%s has only %d", a, balance)
	}
	tx.Put(a.key(), []byte(strconv.Itoa(balance+amount)))
	return nil
}

func history(ctx context.Context, kv *client.Client, customer, lastID string) error {
	page := client.Range{Prefix: historyOf(customer), Reverse: true, Limit: 2}
	if lastID != "" {
		page.After = append(historyOf(customer), lastID...)
	}
	var receipts [][]byte
	for entry, err := range kv.Scan(ctx, page) {
		if err != nil {
			return err
		}
		receipts = append(receipts, entry.Value)
	}
	for _, receipt := range kv.BatchGet(ctx, receipts) {
		if receipt.Err != nil {
			return receipt.Err
		}
		fmt.Println(string(receipt.Record.Value))
	}
	return nil
}

func audit(ctx context.Context, kv *client.Client) error {
	all := client.Range{Prefix: []byte("account/")}
	snapshot, err := kv.Snapshot(ctx, all)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	accounts, total := 0, 0
	for record, err := range snapshot.Scan(ctx, all) {
		if err != nil {
			return err
		}
		balance, err := strconv.Atoi(string(record.Value))
		if err != nil {
			return err
		}
		accounts, total = accounts+1, total+balance
	}
	fmt.Println(accounts, "accounts hold", total)
	return nil
}

func follow(ctx context.Context, kv *client.Client, customer string) error {
	balances := cache{}
	watch, err := balances.load(ctx, kv, client.Range{Prefix: accountsOf(customer)})
	if err != nil {
		return err
	}
	fmt.Println(balances)
	batches, err := kv.WatchCommits(ctx, watch)
	if err != nil {
		return err
	}
	for batch, err := range batches {
		if err != nil {
			return err
		}
		for _, event := range batch.Events {
			balances.set(event.Record) // the ledger deletes no account, so each event is a put
		}
		if len(batch.Events) > 0 {
			fmt.Println(balances)
		}
	}
	return nil
}

type cache map[string]string

func (c cache) set(r client.Record) { c[path.Base(string(r.Key))] = string(r.Value) }

// load fills the cache from a snapshot, and returns the watch that continues from there.
func (c cache) load(ctx context.Context, kv *client.Client, keys client.Range) (client.Watch, error) {
	snapshot, watch, err := kv.SnapshotForWatch(ctx, keys)
	if err != nil {
		return watch, err
	}
	defer snapshot.Close()
	for record, err := range snapshot.Scan(ctx, keys) {
		if err != nil {
			return watch, err
		}
		c.set(record)
	}
	return watch, nil
}
