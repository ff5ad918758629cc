package optimistic

import (
	"cmp"
	"iter"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Do executes a get, write, batch or Txn on the Tx. The request must be valid. Do responds as a shard would, with
// three differences:
//
//   - A record that the round has written has no version yet.
//   - A write whose condition fails returns the key's current record only on request. Otherwise the record would
//     needlessly count against the job's size limits.
//   - A returned TTL may be based on the router's clock. To be sure of the shard's clock, use a get with OmitValue.
func (tx *Tx) Do(r *kvpb.Request) (*kvpb.Response, error) {
	if get := r.GetGet(); get != nil {
		c := write.ReadOf(get)
		return tx.get(&c)
	}
	// Only an EXEC names absences, and it has no other branch.
	if last, err := tx.absencesLast(r.GetTxn().GetCompare()); !last {
		return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: &kvpb.TxnResponse{Applied: true}}}, err
	}
	c, known := write.CommandOf(r)
	if !known {
		return write.Response(&c, &effect.Outcome{Refusal: effect.Unsupported}, 0), nil
	}
	if fails, err := tx.failsOnExistingKey(&c); fails || err != nil {
		return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: &kvpb.BatchWriteResponse{}}}, err
	}
	out, err := tx.evaluate(&c)
	if err != nil {
		return nil, err
	}
	if !c.ReturnPrevious {
		out.Previous = nil
	}
	response := write.Response(&c, &out, 0)
	tx.correctTTLs(r.GetTxn(), response.GetTxn())
	return response, nil
}

// correctTTLs recomputes each TTL in a Txn's result from the clock of the key's own shard. The Txn was evaluated with
// a single clock, but its keys may lie in shards whose clocks differ.
func (tx *Tx) correctTTLs(txn *kvpb.TxnRequest, result *kvpb.TxnResponse) {
	for i, a := range result.GetAnswers() {
		if got := a.GetGet(); got.GetExpiryMs() != 0 {
			nowMs := tx.clock.nowMs(partition.Of(write.Branch(txn, result)[i].GetGet().Key))
			got.TtlMs = got.ExpiryMs - min(nowMs, got.ExpiryMs-1)
		}
	}
}

func (tx *Tx) get(c *command.Command) (*kvpb.Response, error) {
	out, err := tx.evaluate(c)
	if err != nil {
		return nil, err
	}
	return write.AnswerGet(c, &out, tx.records.Now()), nil
}

// failsOnExistingKey reports whether an atomic batch, such as MSETNX, must fail because one of its keys exists. If
// so, the caller skips the batch.
//
// The check stops at the first existing key. Otherwise the remaining keys would count as read by the job, and a
// change to them would cause a needless conflict.
func (tx *Tx) failsOnExistingKey(c *command.Command) (bool, error) {
	if c.Kind != command.Batch || !c.Atomic {
		return false, nil
	}
	for i := range c.Writes {
		w := &c.Writes[i]
		if w.Kind != command.Put || w.Condition.Guard != command.IfAbsent {
			break
		}
		if e, err := tx.load(w.Key); err != nil || e.exists {
			return e.exists, err
		}
	}
	return false, nil
}

// evaluate executes a command on the Tx, with the same code that a shard uses. The bytes that the command processes
// (its work) count towards the job's CPU use, and towards the estimated cost of the commit.
func (tx *Tx) evaluate(c *command.Command) (effect.Outcome, error) {
	tx.records = records{tx: tx, needsTime: needsTime(c), usesFieldTTL: usesFieldTTL(c), usesStream: usesStream(c), sharesValues: showsValues(c)}
	if !tx.savepoint.open {
		defer tx.closeSavepoint()
	}
	evaluator := effect.Evaluator{Store: &tx.records, Editor: &tx.records, Enlarger: &tx.records, Searcher: &tx.records, Rebaser: &tx.records}
	evaluator.LongStrings = &tx.records
	out, err := evaluator.Apply(c)
	tx.opRefusal = evaluator.OpRefusal
	tx.worked += work.Units(evaluator.Work)
	tx.pacer.AddWork(evaluator.Work)
	tx.commitCost.add(evaluator.Work, tx.records.changedBy)
	tx.commitCost.createdBytes += evaluator.Created
	if err != nil || tx.dry.on {
		return out, err
	}
	return out, tx.enlargeIfDue()
}

// Worked returns the work of the ops on collections so far. The difference between two results is the work of the
// requests between them.
func (tx *Tx) Worked() work.Units { return tx.worked }

// OpRefusal returns the reason for which the op of the last request was refused, or zero if it was not.
func (tx *Tx) OpRefusal() collection.Reason { return tx.opRefusal }

// Seen returns what the job has seen of a key: whether it exists, and its version. The version is left out if the
// round has written the key. The job must already have used the key.
func (tx *Tx) Seen(key []byte) *kvpb.GetResponse {
	e := tx.entries[string(key)]
	if !e.exists || e.written {
		return &kvpb.GetResponse{Found: e.exists}
	}
	return &kvpb.GetResponse{Found: true, Version: tx.reads[string(key)].Version}
}

// Wrote reports whether the job has changed a key in this run, even if it has undone the change since.
func (tx *Tx) Wrote() bool { return tx.wrote }

// Holds reports whether all comparisons hold for the current state of the Tx.
func (tx *Tx) Holds(compares []*kvpb.Compare) (bool, error) {
	response, err := tx.Do(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{Compare: compares}}})
	if err != nil {
		return false, err
	}
	if d := response.GetError(); d != nil {
		return false, kvpb.Error(d)
	}
	return response.GetTxn().Succeeded, nil
}

// CopyExpiry copies the expiry of the first key to the second key. The job must have just written the second key.
//
// Use it instead of reading the expiry time and setting it. The exact time may still be unknown, because a TTL that
// was set in this round usually starts at the commit.
func (tx *Tx) CopyExpiry(from, to []byte) error {
	source, e := tx.entries[string(from)], tx.entries[string(to)]
	if source.expiryMs == 0 {
		return nil
	}
	e.expiryMs = source.expiryMs
	e.setExpiry(cmp.Or(source.newExpiry, expiryAt(source.expiryMs)))
	return tx.store(e)
}

// UsedKey is the state of a key that a job of the round has used.
type UsedKey struct {
	Key    []byte
	Exists bool
	Type   collection.Type
}

// Used yields the keys that the attempt has used so far, in no particular order. The stores do not know the round's
// uncommitted writes, so a SCAN in a job must merge these keys into its result. The job must not use the Tx during
// the iteration.
func (tx *Tx) Used() iter.Seq[UsedKey] {
	return func(yield func(UsedKey) bool) {
		for _, e := range tx.entries {
			if !yield(UsedKey{e.key, e.exists, e.typ.Visible()}) {
				return
			}
		}
	}
}
