package target

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/router/client"
)

// Change is a compare-and-swap. If the key holds the value in the field Old, it gets the value in the field New.
type Change struct{ Key, Old, New []byte }

// Transactor is a [KV] with transactions.
type Transactor interface {
	KV
	// Swap is a compare-and-swap on several keys, sent as one transaction. It writes the new values only if every key
	// still has its old value, and reports whether it has done so.
	Swap(ctx context.Context, changes ...Change) (swapped bool, err error)
}

func (s stream) Swap(ctx context.Context, changes ...Change) (bool, error) {
	var txn client.Txn
	for _, c := range changes {
		txn.If = append(txn.If, client.Compare(c.Key, client.IfValue(c.Old)))
		txn.Then = append(txn.Then, client.PutOp(c.Key, c.New))
	}
	result, err := s.client.Txn(ctx, txn)
	return result.Succeeded && result.Applied, err
}

// Counter is a [KV] whose transactions can add to a number without reading it.
type Counter interface {
	KV
	// PutAndCount writes a key and increments the counters in one transaction.
	PutAndCount(ctx context.Context, key, value []byte, counters ...[]byte) error
}

func (s stream) PutAndCount(ctx context.Context, key, value []byte, counters ...[]byte) error {
	return s.client.Transact(ctx, func(tx *client.Tx) error {
		tx.Put(key, value)
		for _, counter := range counters {
			tx.Increment(counter, 1)
		}
		return nil
	})
}

func (e etcd) Swap(ctx context.Context, changes ...Change) (bool, error) {
	var comparisons []clientv3.Cmp
	var puts []clientv3.Op
	for _, c := range changes {
		comparisons = append(comparisons, clientv3.Compare(clientv3.Value(string(c.Key)), "=", string(c.Old)))
		puts = append(puts, clientv3.OpPut(string(c.Key), string(c.New)))
	}
	result, err := e.client.Txn(ctx).If(comparisons...).Then(puts...).Commit()
	return err == nil && result.Succeeded, err
}
