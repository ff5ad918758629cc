package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// ErrConflict means that a transaction wrote nothing, because another writer has changed what it read. Run it again
// from the start. [Client.Transact] does so itself, and returns this error only when it has run out of time.
var ErrConflict = errors.New("conflict")

// ErrConditionFailed means that a transaction wrote nothing, because a condition did not hold: one of [Tx.Require],
// or that of a write in a [Txn].
var ErrConditionFailed = errors.New("condition failed")

// maxTxKeys is the routers' limit on the keys of a quiet transaction (X16).
const maxTxKeys = 16384

// Tx is one attempt at a serializable transaction. It sees its own writes, which it buffers until the commit. It may
// read and write 16,384 keys, including the scanned ones.
//
// A read fails with [ErrConflict] if it contradicts an earlier one. After any error, all later reads fail too, and
// nothing is committed.
//
// A Tx is not safe for concurrent use. It ends with [Tx.Commit], or when the function of [Client.Transact] returns.
// A later read fails. A later write panics if the commit has already begun, so that no write is silently lost.
type Tx struct {
	client   *Client
	ctx      context.Context
	earlier  *conflicts // of this Transact call; nil after Client.Begin
	view     view
	writes   []Op
	required []Comparison

	// err is the first error of the transaction. It prevents the commit, even if the application has ignored it.
	err        error
	conflicted bool   // err is a conflict
	changedKey string // the key that two reads have found different, if any

	// These fields detect a goroutine that still uses the Tx after its end.
	pendingReads      atomic.Int32
	ended, committing atomic.Bool
}

const lateUse = "the transaction function has returned, or Commit was called: wait for all work that uses the Tx before that"

// Begin starts a transaction that the caller ends with [Tx.Commit], for interfaces that have no callback. The caller
// must run it again after [ErrConflict], so prefer [Client.Transact]. ctx applies to all reads and to the commit.
//
// An open transaction holds nothing in the cluster. To roll it back, drop it.
func (c *Client) Begin(ctx context.Context) *Tx { return &Tx{client: c, ctx: ctx} }

// Commit applies the writes of a transaction from [Client.Begin] atomically. It fails with [ErrConflict] if anything
// that the transaction read has changed. Commit a transaction without writes too: only that proves its reads
// consistent with each other.
func (tx *Tx) Commit() error {
	if tx.ended.Load() {
		return invalid(lateUse)
	}
	if tx.earlier != nil {
		return tx.fail(invalid("Transact commits when its function returns: call Commit only after Begin"))
	}
	if misuse := tx.end(); misuse != nil {
		return misuse
	}
	tx.committing.Store(true)
	return tx.commit(tx.writes, tx.required)
}

// Get reads a key. It sees the transaction's own writes, which have no version and expiry yet. Reading a key again
// returns the same record.
func (tx *Tx) Get(key []byte) (record Record, found bool, err error) {
	answers, err := tx.GetMany([][]byte{key})
	if err != nil {
		return Record{}, false, err
	}
	return answers[0].Record, answers[0].Found, nil
}

// txGetWidth bounds the gets of one GetMany that are in flight at once.
const txGetWidth = 1024

// GetMany is [Tx.Get] for many keys, and takes one round trip for every 1,024. It returns one answer per key, in
// order. An error for any key fails the call, so no answer has one.
func (tx *Tx) GetMany(keys [][]byte) ([]Answer, error) {
	tx.pendingReads.Add(1)
	defer tx.pendingReads.Add(-1)
	if err := tx.checkReadable(); err != nil {
		return nil, err
	}
	missing := slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return tx.answerFor(string(key)) != nil })
	for i, a := range tx.client.getEach(tx.ctx, missing, txGetWidth, nil) {
		if a.Err != nil {
			return nil, tx.fail(tx.earlier.explain(tx.ctx, a.Err))
		}
		k, err := tx.observe(string(missing[i]), a.Record.Version)
		if err != nil {
			return nil, err
		}
		k.answer = &a
	}
	answers := make([]Answer, len(keys))
	for i, key := range keys {
		answers[i] = *tx.answerFor(string(key))
		if k := tx.view.find(string(key)); k != nil && len(k.deltas) > 0 {
			sum, err := addDeltas(k.key, answers[i], k.deltas)
			if err != nil {
				return nil, tx.fail(err)
			}
			answers[i], k.answer, k.deltas = sum, &sum, nil
		}
		answers[i].Record.Key, answers[i].Record.Value = key, bytes.Clone(answers[i].Record.Value)
	}
	return answers, nil
}

// answerFor returns the answer before txKey.deltas, or nil if the key must be read from the cluster.
func (tx *Tx) answerFor(key string) *Answer {
	if k := tx.view.find(key); k != nil && k.answer != nil {
		return k.answer
	}
	if version, known := tx.view.versionOf(key); known && version == 0 {
		return &Answer{}
	}
	return nil
}

// observe adds the result of a read to the view. The version zero means that the key is absent.
func (tx *Tx) observe(key string, version uint64) (*txKey, error) {
	if earlier, known := tx.view.versionOf(key); known && earlier != version {
		return nil, tx.conflict(key)
	}
	k, err := tx.touch(key)
	if err != nil {
		return nil, err
	}
	k.read, k.version = true, version
	return k, nil
}

// touch returns the view's entry for a key, which it adds if necessary.
func (tx *Tx) touch(key string) (*txKey, error) {
	if k := tx.view.find(key); k != nil {
		return k, nil
	}
	if len(tx.view.keys) == maxTxKeys {
		return nil, tx.fail(failure(nil, kvpb.Reason_REASON_TOO_LARGE,
			"the transaction reads and writes more than %d keys; nothing was written: split it, or read from a snapshot", maxTxKeys))
	}
	return tx.view.add(key), nil
}

// Put buffers a write of the key, which takes effect when the transaction commits. The options may set an expiry, but
// no condition.
func (tx *Tx) Put(key, value []byte, options ...WriteOption) {
	op := PutOp(key, value, options...)
	put := op.write.GetPut()
	tx.replace(key, op, Answer{Record: Record{Value: put.Value}, Found: true})
	if put.Condition != nil {
		_ = tx.fail(invalid("Tx.Put takes no condition: read the key with Tx.Get, or use Tx.Require")) // the commit returns it
	}
}

// Delete buffers a removal of the key, which takes effect when the transaction commits.
func (tx *Tx) Delete(key []byte) { tx.replace(key, DeleteOp(key), Answer{}) }

func (tx *Tx) replace(key []byte, op Op, result Answer) {
	if k := tx.write(key, op); k != nil {
		k.answer, k.deltas = &result, nil
	}
}

// write buffers an operation, and returns its key's entry. It returns nil after an error, which the commit reports.
func (tx *Tx) write(key []byte, op Op) *txKey {
	tx.checkWritable()
	k, err := tx.touch(string(key))
	if err != nil {
		return nil
	}
	k.written = true
	tx.writes = append(tx.writes, op)
	return k
}

// Require makes the commit depend on conditions, such as the method Held of a lock's claim in package coord. They are
// tested at the moment of the commit, before its writes. If one does not hold, the transaction fails with
// [ErrConditionFailed], and is not run again.
func (tx *Tx) Require(conditions ...Comparison) {
	tx.checkWritable()
	tx.required = append(tx.required, conditions...)
}

// checkReadable must be called while the read counts in tx.pendingReads. Then either the read or [Tx.end] notices the
// other.
func (tx *Tx) checkReadable() error {
	if tx.ended.Load() {
		return invalid(lateUse)
	}
	return tx.err
}

func (tx *Tx) checkWritable() {
	if tx.committing.Load() {
		panic("client: " + lateUse)
	}
}

// end refuses further reads. If it returns an error, another goroutine still uses the other fields of tx.
func (tx *Tx) end() error {
	tx.ended.Store(true)
	if tx.pendingReads.Load() > 0 {
		return invalid("the transaction function returned during a read, so nothing was written: wait for it")
	}
	return nil
}

func (tx *Tx) fail(err error) error {
	tx.err = cmp.Or(tx.err, err)
	return tx.err
}

// conflict fails the transaction because another writer has changed the key, which is empty if it is unknown.
func (tx *Tx) conflict(key string) error {
	if tx.err != nil {
		return tx.err
	}
	changed := "a key or range that the transaction has read"
	if key != "" {
		changed, _ = tx.view.describe(key)
	}
	failed := failure(nil, kvpb.Reason_REASON_BUSY, "another writer has changed %s; nothing was written: run the transaction again", changed)
	failed.also = ErrConflict
	tx.conflicted, tx.changedKey = true, key
	return tx.fail(failed)
}

func (tx *Tx) checkReads() error { return tx.commit(nil, nil) }

// commit applies the writes if all reads are unchanged and the required conditions hold.
func (tx *Tx) commit(writes []Op, required []Comparison) error {
	if tx.err != nil {
		return tx.err
	}
	reads := tx.view.comparisons()
	if len(writes)+len(required)+len(tx.view.scanned) == 0 && len(reads) <= 1 {
		return nil // There is nothing to write, and a single get cannot be inconsistent.
	}
	held, err := tx.send(Txn{If: append(reads, required...), Then: writes})
	if held || err != nil {
		return err
	}
	// The response does not say which comparison has failed.
	if len(reads) > 0 && len(required) > 0 {
		held, err = tx.send(Txn{If: required})
	}
	switch {
	case err != nil:
		return err
	case len(required) > 0 && !held:
		return conditionFailed("a condition that the transaction requires does not hold; nothing was written: if it is a lock, acquire it again")
	}
	return tx.conflict("")
}

// send runs a quiet transaction, and reports whether its comparisons held.
func (tx *Tx) send(t Txn) (held bool, err error) {
	got, err := tx.client.sendTxn(tx.ctx, t, true)
	if err != nil {
		return false, tx.earlier.explain(tx.ctx, err)
	}
	if got.Succeeded && !got.Applied && len(t.Then) > 0 {
		return true, rollbackCause(got, t.Then)
	}
	return got.Succeeded, nil
}

// rollbackCause returns the refusal of the write that has rolled a commit back.
func rollbackCause(got *kvpb.TxnResponse, writes []Op) error {
	refusal := got.Refusal
	if refusal == nil {
		return failure(nil, kvpb.Reason_REASON_FAULT, "the router's response names no cause for the rollback of the transaction")
	}
	if int(got.FailedOp) < len(writes) {
		if increment := writes[got.FailedOp].write.GetIncrement(); increment != nil {
			return incrementFailure(string(increment.Key), fromDetail(refusal))
		}
	}
	return fromDetail(refusal)
}
