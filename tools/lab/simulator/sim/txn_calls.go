package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// bankCall is one client call in the bank workload, with all its retries.
//
// The checker treats every call as a transaction: a plain write has one operation, and a scan has a read for each
// key. Every written value contains the number of its call, and shows whether it comes from ThenOps or from ElseOps.
type bankCall struct {
	inPieces bool // the transaction travels in pieces (X34)
	flushes  bool // the range deletion is one transaction over all shards (X62)

	number int
	kind   callKind
	txn    *kvpb.TxnRequest
	// session is the client's session. If it is nil, the router uses a session of its own to make its retries safe.
	session *kvpb.Session
	options transact.Options
	// expected holds the value that each of the call's conditions demands, or "" for an absent key.
	expected map[*kvpb.Condition]string
	// over is the range that a transaction has scanned, or that a snapshot reads.
	over    *keyRange
	scanned []keyRead // what the transaction's scan has found, also for absent keys
	cut     *cut.Cut  // the pins of the snapshot

	began, ended  Time
	outcome       outcome
	answer        *kvpb.TxnResponse
	answersDiffer bool // a retry got a different result

	// unsynced lists the responses to this call that a store sent without waiting for a sync.
	//
	// "excused" is set if a recovery has legitimately lost data that one of those responses may have shown. The
	// checker then treats the call's outcome as unknown.
	unsynced []unsyncedResponse
	excused  bool

	// These fields are for calls on collections:
	//   - "collections" marks such a call.
	//   - adds[i] is true if the call's operation i adds elements.
	//   - "nodes" holds the B+tree nodes that the call has fetched.
	collections bool
	adds        [maxOperations]bool
	nodes       []*kvpb.CollectionNode
}

type callKind int

const (
	transaction callKind = iota
	plainCall            // a get, put or delete
	staleRead
	keyScan // a scan, which need not read all keys at the same moment
	rangeDeletion
	backupCut
	// A nodeFetch call names an op on a collection. The store returns the B+tree nodes that are needed to run that
	// op.
	nodeFetch
	snapshotRead
)

// staleAge is the maximum age of the state that a stale read accepts.
const staleAge = 30 * millisecond

func (c *bankCall) String() string {
	text := fmt.Sprintf("call %d (%s", c.number, [...]string{"txn", "plain", "stale", "scan", "range deletion", "cut", "fetch", "snapshot"}[c.kind])
	for _, r := range c.compared() {
		text += fmt.Sprintf(" %s==%q", r.key, r.value)
	}
	for _, op := range c.txn.ThenOps {
		switch w := write.Of(op.GetWrite()); {
		case op.GetGet().GetOp() != nil:
			text += fmt.Sprintf(" %s:%v", op.GetGet().Key, collection.CodeOf(op.GetGet().Op))
		case w.Op == command.Collection:
			text += fmt.Sprintf(" %s:%v", w.Key, collection.CodeOf(w.Value))
		case op.GetGet() != nil:
			text += fmt.Sprintf(" %s?", op.GetGet().Key)
		default:
			text += fmt.Sprintf(" %s=%q", w.Key, w.Value)
		}
	}
	return fmt.Sprintf("%s, from %v to %v, %v)", text, c.began, c.ended, c.outcome)
}

func (c *bankCall) writes() bool { return c.kind == rangeDeletion || write.TxnWrites(c.txn) }

func (c *bankCall) isQuiet() bool { return c.options.Quiet || c.txn.Quiet }

func (c *bankCall) isTransfer() bool {
	return c.writes() && len(c.txn.Compare) > 0 && (c.collections || c.over != nil || isAccount(string(c.txn.Compare[0].Key)))
}

// newCall creates a call with the next number. The caller adds the call's operations.
func (b *bank) newCall(kind callKind) *bankCall {
	c := &bankCall{
		number: len(b.calls) + 1, kind: kind, began: b.now,
		txn: &kvpb.TxnRequest{NonAtomic: kind == plainCall}, expected: map[*kvpb.Condition]string{},
	}
	b.calls = append(b.calls, c)
	return c
}

func (b *bank) drawCall() *bankCall {
	if b.collections != nil {
		return b.collections.drawCall()
	}
	if b.usesRanges() && b.odds(0.4) {
		return b.drawRangeCall()
	}
	switch x := b.rng.IntN(100); {
	case x < 32:
		return b.transfer(b.some(b.accounts, 2+b.rng.IntN(2)))
	case x < 50:
		return b.changeNotes(b.some(b.notes, 2+b.rng.IntN(2)))
	case x < 62:
		return b.reading(transaction, b.accounts)
	case x < 68:
		return b.readSome(b.some(b.keys(), 3+b.rng.IntN(2)))
	case x < 78:
		return b.reading(plainCall, b.some(b.keys(), 1))
	case x < 81:
		return b.reading(staleRead, b.some(b.accounts, 1))
	case x < 93:
		return b.plainWrite(pick(b.World, b.keys()...))
	case x < 97:
		return b.reading(keyScan, pick(b.World, b.accounts, b.notes))
	}
	c := b.reading(rangeDeletion, b.notes)
	c.flushes = c.number%2 == 0 && b.releases.level >= level.Flushes
	return c
}

// some draws the given number of distinct keys.
func (b *bank) some(keys []string, count int) []string {
	keys = slices.Clone(keys)
	b.rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys[:count]
}

// "reading" returns a call of the given kind with one get for each key.
//
// Range deletions are built this way too. The checker treats a range deletion as a read that finds all its keys
// absent.
func (b *bank) reading(kind callKind, keys []string) *bankCall {
	c := b.newCall(kind)
	for _, key := range keys {
		c.txn.ThenOps = append(c.txn.ThenOps, getOp(key))
	}
	return c
}

// readSome returns a transaction that reads keys[1:]. Sometimes the transaction has the condition that keys[0] still
// has its present value.
func (b *bank) readSome(keys []string) *bankCall {
	c := b.reading(transaction, keys[1:])
	if b.odds(0.4) {
		c.compare(b, keys[0])
	}
	return c
}

// transfer returns a transaction that moves money between accounts, provided that they still have their present
// values. It creates absent accounts, and may delete the first account.
//
// If an account has changed, the transaction runs its ElseOps, which read the accounts. Sometimes the ElseOps also
// write a key that is not an account, to test writes in that branch.
func (b *bank) transfer(accounts []string) *bankCall {
	c := b.newCall(transaction)
	moved := int64(0)
	for i, key := range accounts {
		was := c.compare(b, key)
		switch {
		case i == 0 && was != "" && b.odds(0.35):
			moved = balance(was)
			c.txn.ThenOps = append(c.txn.ThenOps, deleteOp(key))
		case i < len(accounts)-1:
			amount := 1 + b.rng.Int64N(1000)
			moved += amount
			c.txn.ThenOps = append(c.txn.ThenOps, b.putOp(key, accountValue(c.number, balance(was)-amount)))
		default:
			c.txn.ThenOps = append(c.txn.ThenOps, b.putOp(key, accountValue(c.number, balance(was)+moved)))
		}
	}
	switch note := pick(b.World, b.notes...); b.rng.IntN(8) {
	case 0:
		c.txn.ElseOps = append(c.txn.ElseOps, b.putOp(note, fmt.Sprint("else", c.number)))
	case 1: // add a conditional put, which may fail and roll the transfer back
		c.txn.ThenOps = append(c.txn.ThenOps, c.guarded(b, b.putOp(note, fmt.Sprint("v", c.number))))
	case 2:
		c.compare(b, note)
	}
	return c
}

// changeNotes returns a transaction on notes, the workload's keys that hold no money. It compares, reads, writes and
// deletes them at random, with and without conditions.
func (b *bank) changeNotes(notes []string) *bankCall {
	c := b.newCall(transaction)
	c.txn.NonAtomic = b.odds(0.5)
	c.txn.StopAtLimit = c.txn.NonAtomic // as in an EXEC
	c.txn.ThenOps = append(c.txn.ThenOps, c.noteOp(b, notes[0]))
	for _, key := range notes[1:] {
		switch b.rng.IntN(4) {
		case 0:
			c.compare(b, key)
		case 1:
			c.txn.ThenOps = append(c.txn.ThenOps, getOp(key))
		default:
			c.txn.ThenOps = append(c.txn.ThenOps, c.noteOp(b, key))
		}
	}
	return c
}

// plainWrite returns a call that writes one key without a transaction. An account is rewritten with the same balance,
// so that the sum stays zero. Any other key gets a random change.
func (b *bank) plainWrite(key string) *bankCall {
	c := b.newCall(plainCall)
	if !isAccount(key) {
		c.txn.ThenOps = []*kvpb.TxnOp{c.noteOp(b, key)}
		return c
	}
	op := c.guarded(b, b.putOp(key, ""))
	put := op.GetWrite().GetPut()
	put.Value = []byte(accountValue(c.number, balance(c.expected[put.Condition])))
	c.txn.ThenOps = []*kvpb.TxnOp{op}
	return c
}

func (c *bankCall) noteOp(b *bank, key string) *kvpb.TxnOp {
	if b.odds(0.2) {
		return deleteOp(key)
	}
	op := b.putOp(key, fmt.Sprint("v", c.number))
	if b.odds(0.5) {
		op.GetWrite().GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: uint64(1 + b.rng.IntN(80))}}
	}
	if b.odds(0.3) {
		return c.guarded(b, op)
	}
	return op
}

// compare adds a condition to the transaction: the key must still have its present value. It returns that value. It
// also adds a read of the key to ElseOps, so that the checker can verify a failed condition.
func (c *bankCall) compare(b *bank, key string) string {
	condition := c.unchanged(b, key)
	c.txn.Compare = append(c.txn.Compare, &kvpb.Compare{Key: []byte(key), Condition: condition})
	c.txn.ElseOps = append(c.txn.ElseOps, getOp(key))
	return c.expected[condition]
}

func (c *bankCall) guarded(b *bank, op *kvpb.TxnOp) *kvpb.TxnOp {
	put := op.GetWrite().GetPut()
	put.Condition, put.ReturnPrevious = c.unchanged(b, string(put.Key)), true
	return op
}

// unchanged returns a condition that holds while the key keeps its present state. A real client would build such a
// condition after reading the key.
func (c *bankCall) unchanged(b *bank, key string) *kvpb.Condition {
	condition, e := &kvpb.Condition{}, b.newest(key)
	switch {
	case e.deleted:
		condition.Is = &kvpb.Condition_Absent{Absent: true}
	case b.odds(0.5):
		condition.Is = &kvpb.Condition_Version{Version: e.version}
	default:
		condition.Is = &kvpb.Condition_Value{Value: []byte(e.value)}
	}
	c.expected[condition] = e.value
	return condition
}

func getOp(key string) *kvpb.TxnOp {
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
}

func (b *bank) putOp(key, value string) *kvpb.TxnOp {
	put := &kvpb.PutRequest{Key: []byte(key), Value: []byte(value), ReturnPrevious: b.odds(0.5)}
	return write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Put{Put: put}})
}

func deleteOp(key string) *kvpb.TxnOp {
	return write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: []byte(key), ReturnPrevious: true}}})
}

// The prefixes of a bank's keys.
const (
	accountPrefix = "account/"
	notePrefix    = "__ns:bank__:3:note/"
)

func isAccount(key string) bool { return strings.HasPrefix(key, accountPrefix) }
func isBankKey(key string) bool {
	return isAccount(key) || isBranchKey(key) || strings.HasPrefix(key, notePrefix)
}

// isCheckedAtTheEnd reports whether the calls on a key are checked only at the end of the run, instead of when each
// call returns.
func isCheckedAtTheEnd(key string) bool {
	return isBankKey(key) || isCollectionKey(key) || isEtcdKey(key)
}
