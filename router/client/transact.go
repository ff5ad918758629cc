package client

import (
	"bytes"
	"context"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Transact runs fn and commits its writes atomically if no key that it read has changed. After a
// conflict it runs fn again, until the deadline, so fn should have no other effects. The keys may
// lie in any shards, as those of a [Txn].
//
// A run that will conflict may see keys of different moments. An error of fn is therefore returned
// only once its reads are found unchanged. Nothing is written then.
func (c *Client) Transact(ctx context.Context, fn func(*Tx) error) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.options.Timeout)
		defer cancel()
	}
	deadline, _ := ctx.Deadline()
	for attempt := 0; ; attempt++ {
		tx := &Tx{client: c, ctx: ctx, known: map[string]Answer{}}
		if conflict, err := tx.run(fn); !conflict {
			return err
		}
		if !backOff(ctx, attempt, deadline) {
			cause := ctx.Err()
			if cause == nil {
				cause = context.DeadlineExceeded
			}
			return failure(cause, kvpb.Reason_REASON_DEADLINE,
				"other writers changed the transaction's keys in all %d attempts; nothing was written: allow more time", attempt+1)
		}
	}
}

// Tx is one run of the function given to [Client.Transact]. It is not safe for concurrent use, and
// is valid only until that function returns.
type Tx struct {
	client *Client
	ctx    context.Context
	known  map[string]Answer // what the run has read or written
	commit Txn
	err    error // prevents the commit, even if the function ignores it
}

// run calls fn and commits (T7).
func (tx *Tx) run(fn func(*Tx) error) (conflict bool, err error) {
	err = fn(tx)
	if tx.err != nil {
		if !errors.Is(err, tx.err) {
			err = tx.err
		}
		return false, err
	}
	if err != nil {
		tx.commit.Then = nil
	}
	if len(tx.commit.Then) == 0 && len(tx.commit.If) <= 1 {
		return false, err // one read is of one moment
	}
	result, failed := tx.client.Txn(tx.ctx, tx.commit)
	if failed != nil {
		return false, failed
	}
	return !result.Succeeded, err
}

// Get reads a key. It sees the run's own writes, which have no version and expiry yet, and returns
// the same record when called again.
func (tx *Tx) Get(key []byte) (record Record, found bool, err error) {
	a, known := tx.known[string(key)]
	if !known {
		a.Record, a.Found, err = tx.client.Get(tx.ctx, key)
		if err != nil {
			tx.err = err
			return Record{}, false, err
		}
		unchanged := IfAbsent()
		if a.Found {
			unchanged = IfVersion(a.Record.Version)
		}
		tx.known[string(key)] = a
		tx.commit.If = append(tx.commit.If, Compare(key, unchanged))
	}
	a.Record.Key = key
	a.Record.Value = bytes.Clone(a.Record.Value)
	return a.Record, a.Found, nil
}

// Put writes a key at the commit. The options may set an expiry, but no condition.
func (tx *Tx) Put(key, value []byte, options ...WriteOption) {
	op := PutOp(key, value, options...)
	put := op.write.GetPut()
	if put.Condition != nil {
		tx.err = failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, "Tx.Put takes no condition: read the key with Tx.Get instead")
	}
	tx.known[string(key)] = Answer{Record: Record{Value: put.Value}, Found: true}
	tx.commit.Then = append(tx.commit.Then, op)
}

// Delete removes a key at the commit.
func (tx *Tx) Delete(key []byte) {
	tx.known[string(key)] = Answer{}
	tx.commit.Then = append(tx.commit.Then, DeleteOp(key))
}
