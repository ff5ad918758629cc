package effect

import (
	"bytes"
	"errors"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// Store is the interface through which an Evaluator reads and writes records. It also supplies version numbers and
// the current time. If a method returns an error, the Evaluator stops the command and returns that error unchanged.
type Store interface {
	// Get returns the newest record of a key, or nil if there is none. If "expired" is true, commands treat the key
	// as absent. Once returned, a record may be modified only through an Editor.
	Get(key []byte) (r *keys.Record, expired bool, err error)
	// Nodes returns a reader for the B+tree nodes that hold a collection's elements. "head" is the record that Get
	// has returned for the key, and "op" is the encoded op that is about to run, if any. The reader is used only until
	// the next call of Nodes or Write.
	Nodes(key []byte, head *keys.Record, op []byte) collection.Nodes
	// AllowsBlindWrites reports whether Write may be called for a key without an earlier Get. If so, a plain put does
	// not read the key.
	AllowsBlindWrites(key []byte) bool
	// Write stores a change and returns its version. A Store that assigns versions only at a later commit returns
	// zero.
	Write(Change) (version uint64, err error)
	// Version returns the version of the newest write.
	Version() uint64
	// Now returns the current time in ms since 1970, which is used to turn a TTL into an expiry. An implementation
	// may rely on the order of calls: for a command that reads its key, Get comes before Now.
	Now() uint64
	// Level returns the feature level that determines how commands behave (L3).
	Level() level.Level
	// Savepoint marks the state to which Rollback returns. Savepoints do not nest.
	Savepoint()
	Rollback() error
}

// Editor lets Append, SetRange and SetBit change a string in place, so that a series of these commands needs only one
// copy of the string.
type Editor interface {
	// Edit returns a key's string so that the caller can apply the patches in place. It is padded with zeros to the
	// given length. Call Store.Get for the key first, and pass the changed value to Store.Write afterwards.
	//
	// Edit returns nil if other code may still use the string's memory. The caller must then change a copy instead.
	Edit(key []byte, length int, patches []collection.Patch) []byte
}

// Enlarger lets a router run an op again with the limits of a large job.
type Enlarger interface {
	// Enlarge sets s.Large if the op on this key may have those limits. It may also replace s.Nodes and s.Meter.
	Enlarge(key []byte, code collection.Code, s *collection.Stored) error
}

// Rebaser lets a job continue on a sorted set that its shard has pruned meanwhile (C37).
type Rebaser interface {
	// Rebase moves the job's state of a key to the shard's present tree, and returns the body of the new head.
	Rebase(key []byte) (body []byte, err error)
}

// ErrPruned is the error of a job's Store for a node that a prune has replaced.
var ErrPruned = errors.New("a prune has replaced a node of the sorted set")

// Change is one write to a Store: it either gives a key a new record, or deletes the key.
type Change struct {
	Key []byte
	// Record is the key's new record. Its version is not set yet, because the Store assigns that. The same goes for
	// the ID of a new collection (Record.Collection).
	Record  keys.Record
	Deleted bool
	// Replaced is the record that Store.Get returned for the key, even if the record has expired. It is nil if the
	// key was written without being read.
	Replaced *keys.Record
	// Kind and Expiry are copied from the command that makes the change.
	Kind   command.Kind
	Expiry command.Expiry
	// Op describes what an op has changed in a collection. It is also set for the rename of a string.
	Op *OpChange
	// String is nil for a write that stores a whole string as one record.
	String *StringChange
	// Renamed marks the deletion of a rename's source key. The collection and its nodes live on under the new key.
	Renamed bool
	// KeepsVersion marks a prune, which clients cannot see (C36), or the extension of a lease. Record gets the version of Replaced.
	KeepsVersion bool
}

// Walk is the result of comparing ranges.
type Walk struct {
	Held bool
	// TooLarge says that the walk has met its limit before it had a result (X39).
	TooLarge bool
	Work     int
	// Proven is the number of the first comparisons of keys that hold, by the records which the walk has met.
	Proven int
}

// Evaluator runs commands on a Store. It is not safe for concurrent use.
type Evaluator struct {
	Store Store
	// Editor, if set, lets commands change strings in place instead of copying them.
	//
	// A shard's state machine must leave it nil. An edit in place has a lower cost (Evaluator.Work) than a copy.
	// Replicas could then disagree on whether a command exceeds its cost limit.
	Editor Editor
	// WalkRanges tests a transaction's comparisons of ranges at the given time. Only a shard's state machine sets it.
	WalkRanges func(ofKeys, ranges []command.Command, nowMs uint64) (Walk, error)
	// Etcds is set in a shard's state machine, and only there.
	Etcds Etcds
	// IsReadOnly is set there too. It reports whether the shard is read-only, in which case no lease ends.
	IsReadOnly func() bool
	// Large gives transactions and ops the limits of a large job (X33).
	Large bool
	// Enlarger, if set, may give those limits to an op that exceeds the usual ones.
	Enlarger Enlarger
	// Glance, if set, is like Store.Get, but leaves out the value of a string that has not expired.
	Glance func(key []byte) (r *keys.Record, expired bool, err error)
	// Pause, if set, lets other shards work while a command computes for long without reading.
	Pause func() error
	// Searcher, Rebaser and LongStrings are set in a job, and only there.
	Searcher    Searcher
	Rebaser     Rebaser
	LongStrings LongStrings
	// WantsEdits makes ops report the changed elements in OpChange.Edit.
	WantsEdits bool
	// StopsAtExpiredFields says what happens when a command reads a Redis hash with expired fields. If it is true,
	// the command fails with ErrExpiredFields. If it is false, the command sees all stored fields, even the expired
	// ones.
	StopsAtExpiredFields bool
	// Work is the total cost of the commands so far, in bytes. It includes the size of all written values and B+tree
	// nodes, and the cost of each op on a collection (C11). A rollback does not reduce it.
	Work int
	// Copied is the share of Evaluator.Work that comes from writing string values. Created counts the bytes that
	// commands have generated, such as the zeros with which SetRange pads a string. Both are only for accounting: the
	// Evaluator checks no limit against them.
	Copied, Created int
	// OpRefusal says why the last op was refused. It is zero if the op was not refused. The field is needed for
	// read-only ops, whose Outcome has an error message but no reason code.
	OpRefusal collection.Reason
	// bytesRead counts the bytes of the values that commands had to read, including expired values.
	bytesRead uint64
	// firstOwnVersion lets a transaction recognize its own writes. Its first write in this shard gets this version,
	// and later writes get higher ones. The field is zero outside RunPart.
	firstOwnVersion uint64
}

// Apply runs a Batch, a Txn, a LargeTxn or a command of one key. It refuses every other kind, and
// every unknown condition, as Unsupported.
func (e *Evaluator) Apply(c *command.Command) (Outcome, error) {
	switch c.Kind {
	case command.Batch:
		return e.batch(c)
	case command.Txn, command.LargeTxn:
		return e.txn(c)
	default:
		return e.one(c)
	}
}

// overworked reports whether a batch or a transaction has done more work than command.MaxOutput allows. The argument
// is the value that e.Work had when the batch or transaction began.
func (e *Evaluator) overworked(workBefore int) bool { return e.Work-workBefore > command.MaxOutput }

func (e *Evaluator) one(c *command.Command) (Outcome, error) {
	switch {
	case c.Kind == command.Etcd, c.Kind.IsRemoval() && e.belongsToEtcd(c.Key):
		return e.etcd(c)
	case c.Kind.IsWrite():
		return e.write(c)
	case c.Kind.IsRead():
		return e.read(c)
	case c.Kind == command.Reap:
		return e.reap(c)
	case c.Kind == command.Evict:
		return e.evict(c)
	}
	return Outcome{Refusal: Unsupported}, nil
}

// write tests the condition of a client's write, and changes the key if the condition holds.
func (e *Evaluator) write(c *command.Command) (out Outcome, err error) {
	var stored *keys.Record
	var expired bool
	switch {
	case c.Condition.OmitValue && e.Glance != nil:
		stored, expired, err = e.admit(e.Glance(c.Key))
	case c.Reads():
		stored, expired, err = e.get(c.Key)
	// If only e.Store needs the old record, read it without adding to e.bytesRead. A transaction runs twice, at
	// prepare and at commit, and e.Store may need the record in only one run. Counting this read could thus give the
	// two runs different totals.
	case !e.Store.AllowsBlindWrites(c.Key):
		stored, expired, err = e.Store.Get(c.Key)
	}
	if err != nil {
		return Outcome{}, err
	}
	before := stored
	if expired {
		before = nil
	}
	// seen is what the write's condition and its previous value refer to.
	seen, why := before, refusalByType(c, before)
	if why == NoWholeValue {
		seen, why, err = e.seeBitmap(c, before)
	}
	if why != 0 || err != nil {
		return Outcome{Existed: true, Refusal: why}, err
	}
	held, known, err := e.test(c, seen)
	if !known {
		return Outcome{Refusal: Unsupported}, err
	}
	if !held || e.namesOwnVersion(&c.Condition) {
		previous, err := e.visible(c, seen)
		return Outcome{Existed: before != nil, Previous: previous}, err
	}
	out.Existed = before != nil && c.Reads()
	if c.ReturnPrevious {
		if out.Previous, err = e.whole(c.Key, seen); err != nil {
			return Outcome{}, err
		}
	}
	switch {
	case c.Kind == command.Collection:
		err = e.writeOp(c, before, stored, &out)
	case IsEdit(c.Kind) && e.LongStrings != nil && editsLongString(c, before):
		err = e.editLong(c, before, stored, &out)
	case IsEdit(c.Kind) && before.IsCollection():
		err = e.editBitmap(c, before, stored, &out)
	case IsEdit(c.Kind):
		err = e.edit(c, before, stored, &out)
	default:
		err = e.change(c, before, stored, &out)
	}
	return out, err
}

// namesOwnVersion reports whether an IfVersion condition could match one of the current transaction's own writes. The
// caller must then treat the condition as false. It was false in the transaction's dry run, where writes get no
// versions, and both runs must agree (X5).
func (e *Evaluator) namesOwnVersion(c *command.Condition) bool {
	return c.Guard == command.IfVersion && e.firstOwnVersion != 0 && c.Version >= e.firstOwnVersion
}

// holds tests a condition on a key's record, which is nil if the key is absent or has expired. A record with version
// zero is not committed yet, and matches no condition on the version. The second result is false for an unknown kind
// of condition.
func holds(c *command.Condition, r *keys.Record) (held, known bool) {
	switch c.Guard {
	case command.Unguarded:
		return true, true
	case command.IfAbsent:
		return r == nil, true
	case command.IfPresent:
		return r != nil, true
	case command.IfVersion:
		return r != nil && r.Version != 0 && r.Version == c.Version, true
	case command.IfValue:
		return r != nil && !r.IsHead() && bytes.Equal(r.Value, c.Value), true
	}
	return false, false
}

// Witness is a [Store] that must learn of each write whose record has expired already, although it stores none.
type Witness interface{ NotePassing(key []byte) }

// change executes a write and fills in its outcome. The caller has checked the write's condition. "stored" is the
// key's current record. "before" is the same record, or nil if it has expired.
func (e *Evaluator) change(c *command.Command, before, stored *keys.Record, out *Outcome) (err error) {
	if c.Kind == command.Increment || c.Kind == command.IncrementFloat {
		if before, err = e.whole(c.Key, before); err != nil {
			return err
		}
	}
	now := e.Store.Now()
	next, action := operate(c, before, now, out)
	out.Applied = action != reject
	if action == store && c.Expiry.Timed() && next.Expired(now) {
		if w, ok := e.Store.(Witness); ok {
			w.NotePassing(c.Key)
		}
		if stored == nil {
			return nil
		}
		action = remove
	}
	switch action {
	case reject:
		// There is nothing to write. If the write was refused, operate has already set out.Refusal.
	case succeed:
		// The write succeeds without changing the key, and returns no version.
	case remove:
		out.Version, err = e.Store.Write(Change{Key: c.Key, Deleted: true, Replaced: stored, Kind: c.Kind})
	case store:
		next.Version = 0
		change := Change{Key: c.Key, Record: next, Replaced: stored, Kind: c.Kind, Expiry: c.Expiry}
		if c.Kind == command.Expire {
			e.divide(&change)
		}
		if c.Kind != command.Expire || e.Editor == nil { // a job changes an expiry without a copy
			e.countCopy(len(next.Value))
		}
		if c.Kind == command.Put && len(next.Value) > command.MaxValue && e.LongStrings == nil {
			if err := e.storeAsBitmap(&change); err != nil {
				return err
			}
		}
		if c.Draft != nil {
			storeDraft(&change, c.Draft)
		}
		out.Version, err = e.Store.Write(change)
		out.Expiry = next.Expiry
	}
	return err
}

// read executes a Read or a CollectionRead command. If a Read finds a collection, the value in the outcome is the
// collection's internal record. Package shard/write later decides how much of that record goes into the response.
func (e *Evaluator) read(c *command.Command) (Outcome, error) {
	if c.Kind == command.CollectionRead {
		return e.readOp(c)
	}
	r, err := e.live(c.Key)
	if r == nil {
		return Outcome{Applied: true}, err
	}
	if r.Type == collection.Bitmap && c.ReturnPrevious {
		if r, err = e.assembleBitmap(c.Key, r); err != nil {
			return Outcome{}, err
		}
	}
	out := Outcome{Applied: true, Existed: true, Type: r.Type.Visible(), Version: r.Version, Expiry: r.Expiry, Length: uint32(r.Len())}
	if c.ReturnPrevious {
		out.Previous, err = e.whole(c.Key, r)
	}
	return out, err
}

// live returns the record of a key, nil if it is absent or has expired (R34).
func (e *Evaluator) live(key []byte) (*keys.Record, error) {
	r, expired, err := e.get(key)
	if err != nil || expired {
		return nil, err
	}
	return r, nil
}

func (e *Evaluator) get(key []byte) (r *keys.Record, expired bool, err error) {
	return e.admit(e.Store.Get(key))
}

// admit checks a record that a command has read, and adds the size of its value to bytesRead.
func (e *Evaluator) admit(r *keys.Record, expired bool, err error) (*keys.Record, bool, error) {
	if r == nil {
		return nil, expired, err
	}
	if e.StopsAtExpiredFields && r.HasExpiredFields(e.Store.Now()) {
		return nil, false, ErrExpiredFields
	}
	e.bytesRead += uint64(len(r.Value))
	return r, expired, err
}

// reap applies a Reap command, which removes expired data. Of a live collection, that is a hash's expired fields or a
// sorted set's stale names. Otherwise, reap removes the whole key on two conditions: the key has expired, and still has
// the version given in the command.
func (e *Evaluator) reap(c *command.Command) (Outcome, error) {
	stored, expired, err := e.Store.Get(c.Key)
	if err == nil && stored != nil && stored.IsLease {
		return e.reapLease(c, stored)
	}
	if err == nil && stored != nil && stored.HasExpiredFields(e.Store.Now()) {
		return e.reapWith(collection.HReap, c.Key, stored)
	}
	if err == nil && stored != nil && stored.NeedsPrune(e.Store.Now()) {
		return e.reapWith(collection.ZPrune, c.Key, stored)
	}
	if err != nil || !expired || stored.Version != c.Condition.Version {
		return Outcome{}, err
	}
	_, err = e.Store.Write(Change{Key: c.Key, Deleted: true, Replaced: stored, Kind: c.Kind})
	return Outcome{Applied: true}, err
}

// evict removes a key to make room in a namespace that is used as a cache. The command carries the version that the
// key had when the leader picked it. If a client has written the key since then, the key stays (R58).
func (e *Evaluator) evict(c *command.Command) (Outcome, error) {
	stored, _, err := e.Store.Get(c.Key)
	if err != nil || stored == nil || stored.Version != c.Condition.Version {
		return Outcome{}, err
	}
	_, err = e.Store.Write(Change{Key: c.Key, Deleted: true, Replaced: stored, Kind: c.Kind})
	return Outcome{Applied: true}, err
}
