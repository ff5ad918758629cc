package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// keyRange is a prefix that the bank's clients scan in transactions (X36) and read in snapshots (txn_snapshots.go).
//
// The checker knows every key that can exist under the prefix. So it treats a scan as a read of each of them, present
// or absent, and finds a phantom like any other breach of the serial order.
type keyRange struct {
	prefix string
	keys   []string
	// balanced says that the balances add up to zero.
	balanced bool
	// most is the number of keys that may exist at once. Only transactions that scan the range keep it below len(keys).
	most int
}

// A branch of the bank is a range whose accounts are opened and closed by transactions that have scanned it. The keys
// of a till share a hash tag, and those of the other branch do not.
const (
	branchPrefix = "branch/"
	tillTag      = "till"
	branchKeys   = 4
	mostOpen     = 2
)

func newBranch(prefix string, salt int) *keyRange {
	r := &keyRange{prefix: prefix, balanced: true, most: mostOpen}
	for i := range branchKeys {
		r.keys = append(r.keys, fmt.Sprint(prefix, i, "-", salt))
	}
	return r
}

// newTill returns a branch whose prefix ends with its tag. The end of such a range has no tag.
func newTill(tag string) *keyRange {
	r := newBranch("{"+tag+"}/", 0)
	r.prefix = "{" + tag + "}"
	return r
}

func isBranchKey(key string) bool {
	return strings.HasPrefix(key, branchPrefix) || strings.HasPrefix(key, "{"+tillTag)
}

func (b *bank) accountRange() *keyRange {
	return &keyRange{prefix: accountPrefix, keys: b.accounts, balanced: true, most: len(b.accounts)}
}

// noteRange returns the range in which plain writes, expiries and range deletions meet the locks of ranges.
func (b *bank) noteRange() *keyRange {
	return &keyRange{prefix: notePrefix, keys: b.notes, most: len(b.notes)}
}

func (r *keyRange) bounds() (start, end []byte) {
	end = []byte(r.prefix)
	end[len(end)-1]++
	return []byte(r.prefix), end
}

// usesRanges reports whether the clients of this run use ranges. The others leave all their calls to the rest of the
// protocol.
func (b *bank) usesRanges() bool { return b.seed%3 != 0 && b.collections == nil }

func (b *bank) drawRangeCall() *bankCall {
	r := pick(b.World, b.branch, b.till, b.accountRange(), b.noteRange())
	switch x := b.rng.IntN(100); {
	case x < 20:
		return b.snapshotOf(r)
	case x < 30:
		return b.scanning(r)
	case x < 45:
		c := b.scanning(pick(b.World, b.accountRange(), b.noteRange()))
		c.addReceipt(b, pick(b.World, b.notes...))
		return c
	}
	return b.changeBranch(pick(b.World, b.branch, b.till))
}

// scanning returns a transaction that only compares a range with its present records. They are taken from the shards'
// histories, so like a client's scan they may show half of another transaction.
func (b *bank) scanning(r *keyRange) *bankCall {
	c := b.newCall(transaction)
	condition := &kvpb.RangeCondition{Prefix: []byte(r.prefix)}
	if b.odds(0.5) {
		condition.Prefix = nil
		condition.Start, condition.End = r.bounds()
	}
	c.over, c.txn.Compare = r, []*kvpb.Compare{{Range: condition}}
	for _, key := range r.keys {
		read := keyRead{key: key}
		if e := b.newest(key); !e.deleted && (e.expiry == 0 || e.expiry > b.clock()) {
			read.value, read.version = e.value, e.version
			condition.Records = append(condition.Records, &kvpb.KeyVersion{Key: []byte(key), Version: e.version})
		}
		c.scanned = append(c.scanned, read)
	}
	return c
}

// changeBranch returns a transaction that scans a branch, and then opens an account, moves money or closes accounts.
func (b *bank) changeBranch(r *keyRange) *bankCall {
	c := b.scanning(r)
	b.rng.Shuffle(len(c.scanned), func(i, j int) { c.scanned[i], c.scanned[j] = c.scanned[j], c.scanned[i] })
	open := slices.DeleteFunc(slices.Clone(c.scanned), func(r keyRead) bool { return r.value == "" })
	switch x := b.rng.IntN(4); {
	case len(open) < r.most:
		op := c.setBalance(b, c.scanned[slices.IndexFunc(c.scanned, func(r keyRead) bool { return r.value == "" })].key, 0)
		if x == 0 {
			op.GetWrite().GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: uint64(1 + b.rng.IntN(80))}}
		}
	case x == 0: // a client deletes a range in a transaction like this
		for _, account := range open {
			c.txn.ThenOps = append(c.txn.ThenOps, deleteOp(account.key))
		}
		c.addReceipt(b, pick(b.World, b.notes...))
		return c
	case x == 1:
		c.txn.ThenOps = append(c.txn.ThenOps, deleteOp(open[0].key))
		c.setBalance(b, open[1].key, balance(open[0].value)+balance(open[1].value))
	default:
		amount := 1 + b.rng.Int64N(1000)
		c.setBalance(b, open[0].key, balance(open[0].value)-amount)
		c.setBalance(b, open[1].key, balance(open[1].value)+amount)
	}
	if b.odds(0.4) {
		c.addReceipt(b, pick(b.World, b.notes...))
	}
	return c
}

func (c *bankCall) setBalance(b *bank, key string, to int64) *kvpb.TxnOp {
	op := b.putOp(key, accountValue(c.number, to))
	c.txn.ThenOps = append(c.txn.ThenOps, op)
	return op
}

// addReceipt adds a put of a note. It often makes another shard the transaction's home, and its value tells the checker
// whether a transaction with an unknown outcome has committed.
func (c *bankCall) addReceipt(b *bank, note string) {
	c.txn.ThenOps = append(c.txn.ThenOps, b.putOp(note, fmt.Sprint("v", c.number)))
}

// checkRangeAnswer checks the records that a snapshot has shown, or that a committed transaction has scanned.
func (b *bank) checkRangeAnswer(c *bankCall) {
	switch {
	case c.kind == snapshotRead:
		b.counts.RangeSnapshots++
		b.checkRange(c.over, c, c.answeredStep().reads)
	case c.answer.Succeeded:
		b.counts.RangeCommits++
		b.checkRange(c.over, c, c.scanned)
	default:
		b.counts.RangeConflicts++
	}
}

// checkRange checks the rules of a range against the reads of one moment.
func (b *bank) checkRange(r *keyRange, reader any, reads []keyRead) {
	open := slices.DeleteFunc(slices.Clone(reads), func(read keyRead) bool { return read.value == "" || !slices.Contains(r.keys, read.key) })
	if len(open) > r.most {
		b.fail("%v shows %d accounts under %q, where at most %d may be open: %+v", reader, len(open), r.prefix, r.most, open)
	}
	b.checkSum(r, reader, open)
}

func (b *bank) checkSum(r *keyRange, reader any, reads []keyRead) {
	sum := int64(0)
	for _, read := range reads {
		sum += balance(read.value)
	}
	if r.balanced && sum != 0 {
		b.fail("%v shows a wrong sum of %d under %q: %+v", reader, sum, r.prefix, reads)
	}
}

// The rest of this file has the scripted scenarios for ranges.

// rivalsForTheLastAccount lets two transactions scan a branch that has room for one more account. Each opens one in
// its own home, and both are prepared in the other shard before either is decided (X37).
func rivalsForTheLastAccount(s bankScene) {
	opening := func(key string) *bankCall {
		c := s.scanning(s.branch)
		c.setBalance(s.bank, key, 0)
		return c
	}
	s.run(opening(s.branch.keys[2]))
	s.advance(10 * millisecond)
	decides := s.hold(request.TxnDecide)
	first, second := opening(s.branch.keys[0]), opening(s.branch.keys[1])
	s.begin(first)
	s.begin(second)
	s.await("both rivals are prepared", func() bool { return len(decides.held) == 2 })
	s.release(decides)
	s.awaitEnd(first)
	s.awaitEnd(second)
	if first.answer.GetSucceeded() == second.answer.GetSucceeded() {
		s.fail("of the rivals %v and %v, both or neither opened the last account", first, second)
	}
}

// rangeLockAcrossARestart restarts a shard in which a transaction holds only the lock of an empty range. A put into
// that range must still wait. Otherwise a later read, which misses the transaction, shows the put to be a phantom (X37).
func rangeLockAcrossARestart(s bankScene) {
	decides := s.hold(request.TxnDecide, request.TxnAbort)
	c := s.scanning(s.noteRange())
	c.setBalance(s.bank, s.accounts[0], 0)
	s.begin(c)
	s.awaitHeld(decides)
	s.restart(otherShard)
	s.run(s.set(s.accounts[1]))
	s.begin(s.set(s.notes[1]))
	s.advance(lockWait / 2)
	s.run(s.reading(plainCall, s.accounts[:1]))
}
