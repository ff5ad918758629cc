package effect

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// This file evaluates one shard's part of a multi-shard transaction. If the comparisons hold in all shards, every
// shard runs the "then" branch. Otherwise every shard runs the "else" branch. An operation that fails in one shard
// can roll back the whole transaction. Package fsm stores the locks and the commit decisions.

// FailedElsewhere is the value of Outcome.FailedOp if the transaction was rolled back because of an operation in
// another shard.
const FailedElsewhere = math.MaxUint32

// StepOutcome is the outcome of one step, such as TxnPrepare, of a transaction over several shards. An ordinary
// command gets a StepOutcome only if a transaction's lock has blocked it. The field Lock then describes that lock.
type StepOutcome struct {
	Lock *Lock

	// Then and Otherwise are the predicted outcomes of a prepared transaction's "then" and "else" branches in this
	// shard. If a comparison has failed here, the "then" branch cannot run, and its field is nil.
	Then, Otherwise *Branch

	// The remaining fields are the result of a TxnDecide or TxnAbort, such as whether the transaction has committed
	// and with which branch. They correspond to the fields of kvpb.TxnDecision.
	Committed, Else bool
	Participants    []partition.Hash
	SessionExpired  bool
	// Result holds the results of the transaction's operations in this shard. It is nil if no results are available.
	//
	// ResultOf is the ID of the attempt that produced Result. After a retry, this can be an earlier attempt. ResultOf
	// is zero if that attempt ran in a single shard, and so had no ID.
	Result   *Outcome
	ResultOf command.TxnID
	// Others holds the encoded results from the transaction's other shards. The shard that decides the commit stores
	// them to answer retries.
	Others []byte
}

// Lock is the lock that a prepared transaction holds on a key.
type Lock struct {
	command.Attempt
	PreparedMs uint64
	Key        []byte
	Hash       partition.Hash // the hash of the locked key
	// HasRanges says that the transaction locks ranges in this shard.
	HasRanges bool
}

// Branch is the outcome that one branch of a prepared transaction will have in this shard. Its writes have no
// versions yet.
type Branch struct {
	Outcome
	// Unchanged holds what the branch's reads return if its writes are rolled back. That happens if an operation
	// fails in another shard. The map key is the read's index in Outcome.Writes. Reads that do not depend on the
	// writes are left out.
	Unchanged map[int]Outcome
}

func (b *Branch) bytesReturned() (bytes int) {
	if b == nil {
		return 0
	}
	for _, read := range b.Unchanged {
		bytes += read.BytesReturned()
	}
	return bytes + b.BytesReturned()
}

// Prepare predicts the results of this shard's part of a multi-shard transaction, without changing any data (X3). It
// tests the comparisons, and makes a dry run of each branch that may be taken.
func (e *Evaluator) Prepare(c *command.Command) (Outcome, error) {
	out, err := e.Compare(c)
	if err != nil {
		return Outcome{}, err
	}
	out.Applied, out.Step = true, &StepOutcome{}
	switch {
	// The part is stored already, because followers do not compare. So only its branch can be refused.
	case out.Refusal != 0:
		out.Step.Then, out.Refusal = &Branch{Outcome: Outcome{Refusal: out.Refusal}}, 0
	case !out.Else:
		if out.Step.Then, err = e.try(c, false); err != nil {
			return Outcome{}, err
		}
	}
	out.Step.Otherwise, err = e.try(c, true)
	return out, err
}

func (e *Evaluator) try(c *command.Command, otherwise bool) (*Branch, error) {
	t := Evaluator{Store: &trial{Store: e.Store}}
	out, err := t.runPart(c, otherwise, &command.Others{})
	workBefore := e.Work
	e.Work += t.Work
	e.Copied += t.Copied
	b := &Branch{Outcome: out}
	if err != nil || !out.Applied || !c.Atomic {
		return b, err
	}
	returned, ops := 0, out.Operations(c)
	for i := range ops {
		// Repeat each read on the data from before the transaction. The client gets these results if a failure in
		// another shard rolls the transaction back.
		//
		// Skip reads that found a nonzero version. They already saw the old data, because all writes in a dry run
		// have version zero.
		if !ops[i].Kind.IsRead() || out.Writes[i].Version != 0 {
			continue
		}
		read, err := e.read(&ops[i])
		if err != nil {
			return nil, err
		}
		returned += read.BytesReturned()
		if returned > command.MaxTxnReturned || e.overworked(workBefore) {
			return &Branch{Outcome: Outcome{Refusal: TxnTooLarge}}, nil
		}
		if read.Existed || out.Writes[i].Existed {
			if b.Unchanged == nil {
				b.Unchanged = map[int]Outcome{}
			}
			b.Unchanged[i] = read
		}
	}
	return b, nil
}

// RunPart executes one branch of a multi-shard transaction in this shard. It rolls the branch back if any shard has
// refused it (X4, X5).
//
// The results must equal those of the dry run in Prepare. Writes get no versions in a dry run, so an IfVersion
// condition never matches the transaction's own writes. RunPart sets e.firstOwnVersion to get the same behaviour.
func (e *Evaluator) RunPart(c *command.Command, otherwise bool, others *command.Others) (Outcome, error) {
	e.firstOwnVersion = e.Store.Version() + 1
	out, err := e.runPart(c, otherwise, others)
	e.firstOwnVersion = 0
	return out, err
}

func (e *Evaluator) runPart(c *command.Command, otherwise bool, others *command.Others) (out Outcome, err error) {
	if c.AsBatch {
		out, err = e.batchPart(c.Branch(otherwise), others)
	} else {
		out, err = e.txnPart(c, c.Branch(otherwise), others)
	}
	out.Else, out.Time = otherwise, e.Store.Now()
	e.silence(c, &out)
	return out, err
}

func (e *Evaluator) batchPart(writes []command.Command, others *command.Others) (Outcome, error) {
	out, err := e.batch(&command.Command{Kind: command.Batch, Atomic: true, Writes: writes})
	if err != nil || !out.Applied || !others.Refused {
		return out, err
	}
	out.Applied = false
	return e.rollBackBatch(out)
}

func (e *Evaluator) txnPart(c *command.Command, ops []command.Command, others *command.Others) (Outcome, error) {
	e.Store.Savepoint()
	workBefore := e.Work
	out, err := e.runBranch(c, ops)
	switch {
	case err != nil:
		return Outcome{}, err
	case out.BytesReturned()+int(others.ReturnedBytes) > command.MaxTxnReturned:
		out = Outcome{Refusal: TxnTooLarge}
	case out.Applied && others.Refused:
		out.Applied, out.FailedOp = false, FailedElsewhere
	case out.Applied:
		return out, nil
	}
	return e.rollBack(ops, out, workBefore)
}

// silence keeps only the results of reads in a transaction's outcome, if the transaction asks for that with c.Quiet
// (X16).
func (e *Evaluator) silence(c *command.Command, o *Outcome) {
	if !c.Quiet {
		return
	}
	if !o.Applied && uint64(o.FailedOp) < uint64(len(o.Writes)) && e.Store.Level() >= past.Ranges {
		o.FailedBecause = o.Writes[o.FailedOp].Refusal
	}
	var reads []Outcome
	ops := c.Branch(o.Else)
	for i := range o.Writes {
		if ops[i].Kind.IsRead() {
			reads = append(reads, o.Writes[i])
		}
	}
	o.Writes = reads
}

// onlyReads returns the reads among the operations. Only they have results if Command.Quiet is set.
func onlyReads(ops []command.Command) []command.Command {
	return slices.Collect(func(yield func(command.Command) bool) {
		for i := range ops {
			if ops[i].Kind.IsRead() && !yield(ops[i]) {
				return
			}
		}
	})
}

// trial is a Store for a dry run. It keeps writes in memory instead of passing them on, and gives them no
// versions.
type trial struct {
	Store
	written map[string]*keys.Record      // nil for a deleted key
	nodes   map[string]map[uint64][]byte // the written tree nodes, by collection key and node number
}

func (t *trial) Get(key []byte) (r *keys.Record, expired bool, err error) {
	if r, written := t.written[string(key)]; written {
		return r, r != nil && r.Expired(t.Now()), nil
	}
	return t.Store.Get(key)
}

func (t *trial) Write(c Change) (version uint64, err error) {
	if t.written == nil {
		t.written = map[string]*keys.Record{}
	}
	var r *keys.Record
	if !c.Deleted {
		r = &c.Record
	}
	t.written[string(c.Key)] = r
	if c.Op != nil {
		t.writeNodes(c.Key, c.Op.Written)
	}
	if c.Op != nil && c.Op.From != nil {
		t.renameNodes(c.Op.From, c.Key)
	}
	if c.String != nil {
		t.writeNodes(c.Key, c.String.Chunks)
	}
	return 0, nil
}

func (*trial) AllowsBlindWrites([]byte) bool { return true }
func (*trial) Version() uint64               { return 0 }
func (*trial) Savepoint()                    {}

func (t *trial) Rollback() error {
	clear(t.written)
	clear(t.nodes)
	return nil
}
