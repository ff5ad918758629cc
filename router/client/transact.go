package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Transact runs fn, and commits its writes atomically if none of the keys that it read has changed. After a conflict,
// Transact runs fn again, until the deadline. So fn should have no side effects outside the transaction. The keys may
// be in different shards.
//
// If several Transact calls on one Client conflict on a key, they take turns, in order of arrival.
//
// If fn returns an error, nothing is written. Transact returns that error only if the keys that fn read are
// unchanged. Otherwise it runs fn again, because inconsistent reads may have caused the error.
func (c *Client) Transact(ctx context.Context, fn func(*Tx) error) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.options.Timeout)
		defer cancel()
	}
	deadline, _ := ctx.Deadline()
	turns := turns{keys: &c.hotKeys}
	defer turns.end()
	for conflicts := 0; ; conflicts++ {
		tx := &Tx{client: c, ctx: ctx, conflicts: conflicts, known: map[string]knownKey{}}
		if conflict, err := tx.run(fn); !conflict {
			return err
		}
		if conflicts == 0 && turns.await(ctx, tx.rewritten(), time.Until(deadline)*3/4) {
			continue
		}
		attempt := conflicts
		if len(turns.held) > 0 {
			// While this call holds the turn on its keys, the client's other Transact calls on those keys wait behind
			// it. So use the shortest backoff. A long pause would stall them all, while other processes kept winning
			// the conflicts.
			attempt = 0
		}
		if !backOff(ctx, attempt, deadline) {
			return failure(cmp.Or(ctx.Err(), context.DeadlineExceeded), kvpb.Reason_REASON_DEADLINE,
				"other writers changed the transaction's keys in all %d attempts; nothing was written: allow more time", conflicts+1)
		}
	}
}

// Tx is one attempt at a transaction. [Client.Transact] passes it to the callback. It is not safe for concurrent use,
// and must not be used after the callback returns. A late Get fails. Put and Delete panic if the commit has already
// begun, so that no write is silently lost.
type Tx struct {
	client *Client
	ctx    context.Context
	known  map[string]knownKey // the keys that this attempt at the transaction has read or written
	commit Txn
	// err is the error of a failed Get or an invalid Put. It prevents the commit, even if the application has ignored
	// the error.
	err error

	conflicts int // how many earlier attempts of this Transact call ended in a conflict

	// These fields detect a goroutine that still uses the Tx after the function given to Transact has returned.
	pendingReads      atomic.Int32
	ended, committing atomic.Bool
}

const lateUse = "the transaction function has returned: it must wait for all work that uses its Tx"

type knownKey struct {
	Answer
	written bool
}

// run calls the application's function once, and tries to commit its writes (T7).
func (tx *Tx) run(fn func(*Tx) error) (conflict bool, err error) {
	err = fn(tx)
	tx.ended.Store(true)
	if tx.pendingReads.Load() > 0 {
		return false, errors.Join(err, failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the transaction function returned during a read, so nothing was written: wait for it"))
	}
	tx.committing.Store(err == nil)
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
		return false, err // Skip the commit. There is nothing to write, and a single read cannot be inconsistent.
	}
	if err == nil && tx.conflicts == 0 && tx.client.hotKeys.anyOf(tx.rewritten()) {
		// Other Transact calls of this client are taking turns on a key that this call has read and written.
		// Committing now would invalidate their reads. Report a conflict instead, so that this call waits for its
		// turn too.
		return true, nil
	}
	result, failed := tx.client.Txn(tx.ctx, tx.commit)
	if failed != nil {
		return false, tx.withConflicts(failed)
	}
	if result.Succeeded && !result.Applied && len(tx.commit.Then) > 0 {
		return false, rollbackCause(result)
	}
	return !result.Succeeded, err
}

// rollbackCause returns the refusal of the write that has rolled a commit back.
func rollbackCause(r TxnResult) error {
	if r.FailedOp < len(r.Outcomes) && r.Outcomes[r.FailedOp].Err != nil {
		return r.Outcomes[r.FailedOp].Err
	}
	return failure(nil, kvpb.Reason_REASON_FAULT, "the router's response names no cause for the rollback of the transaction")
}

// withConflicts adds the number of conflicts to the error of a Transact call that has run out of time. The original
// error describes only the last request, although the conflicts probably used up the time.
func (tx *Tx) withConflicts(err error) error {
	var failed *Error
	if tx.conflicts == 0 || !errors.As(err, &failed) {
		return err
	}
	if tx.ctx.Err() == nil && !errors.Is(failed, ErrTemporary) && failed.Reason != kvpb.Reason_REASON_DEADLINE_PASSED {
		return err
	}
	told := *failed
	told.Message = fmt.Sprintf("other writers changed the transaction's keys in %d of %d attempts: allow more time; the last attempt: %s",
		tx.conflicts, tx.conflicts+1, failed.Message)
	return &told
}

// rewritten returns the keys that this transaction has read and then written, sorted.
func (tx *Tx) rewritten() []string {
	var keys []string
	for _, read := range tx.commit.If {
		if key := string(read.compare.Key); tx.known[key].written {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Get reads a key. It sees the transaction's own writes, which have no version and expiry yet. Reading a key again
// returns the same record.
func (tx *Tx) Get(key []byte) (record Record, found bool, err error) {
	tx.pendingReads.Add(1)
	defer tx.pendingReads.Add(-1)
	if tx.ended.Load() {
		return Record{}, false, failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, lateUse)
	}
	a, known := tx.known[string(key)]
	if !known {
		a.Record, a.Found, err = tx.client.Get(tx.ctx, key)
		if err != nil {
			tx.err = tx.withConflicts(err)
			return Record{}, false, tx.err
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

// Put buffers a write of the key, which takes effect when the transaction commits. The options may set an expiry, but
// no condition.
func (tx *Tx) Put(key, value []byte, options ...WriteOption) {
	tx.checkWritable()
	op := PutOp(key, value, options...)
	put := op.write.GetPut()
	if put.Condition != nil {
		tx.err = failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, "Tx.Put takes no condition: read the key with Tx.Get instead")
	}
	tx.known[string(key)] = knownKey{Answer: Answer{Record: Record{Value: put.Value}, Found: true}, written: true}
	tx.commit.Then = append(tx.commit.Then, op)
}

// Delete buffers a removal of the key, which takes effect when the transaction commits.
func (tx *Tx) Delete(key []byte) {
	tx.checkWritable()
	tx.known[string(key)] = knownKey{written: true}
	tx.commit.Then = append(tx.commit.Then, DeleteOp(key))
}

func (tx *Tx) checkWritable() {
	if tx.committing.Load() {
		panic("client: " + lateUse)
	}
}
