package effect

import (
	"bytes"
	"cmp"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// Store holds the records on which an Evaluator works. It assigns versions and knows the time. If a method fails, the
// Evaluator ends the command and returns the error unchanged.
type Store interface {
	// Get returns the newest record of a key, or nil. The returned record must not change afterwards, except through
	// an Editor. Commands treat an expired record as absent.
	Get(key []byte) (r *keys.Record, expired bool, err error)
	// Nodes returns the tree nodes of the collection under a key. The argument head is the record that Get has
	// returned for the key, and op is the encoded op that is about to run. The result is used only until the next
	// call of the Store.
	Nodes(key []byte, head *keys.Record, op []byte) collection.Nodes
	// AllowsBlindWrites reports whether Write may be called for a key without an earlier Get. If so, a plain put does
	// not read the key.
	AllowsBlindWrites(key []byte) bool
	// Write stores a change and returns its version. A Store that assigns versions only at a later commit returns
	// zero.
	Write(Change) (version uint64, err error)
	// Version returns the version of the newest write.
	Version() uint64
	// Now is the time from which TTLs count, in ms since 1970. It is read after the Get of a key.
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
	// Edit returns the value that Store.Get has just returned for a key, padded with zeros so that value[start:end]
	// exists. The caller overwrites those bytes, and passes the value to Store.Write. Edit returns nil if the value
	// is shared. The caller must then write to a copy.
	Edit(key []byte, start, end int) []byte
}

// Change is a new record for a key, or its deletion.
type Change struct {
	Key     []byte
	Record  keys.Record // Record has no version yet. If it is the head of a new collection, it has no ID yet either.
	Deleted bool
	// Replaced is the record that Store.Get returned for the key, even if the record has expired. It is nil if the
	// key was written without being read.
	Replaced *keys.Record
	// Kind and Expiry are those of the command.
	Kind   command.Kind
	Expiry command.Expiry
	// Op is nil unless Kind is Collection.
	Op *OpChange
	// Renamed marks the deletion of a rename's source key. The collection and its nodes live on under the new key.
	Renamed bool
}

// Evaluator runs commands on a Store. It is not safe for concurrent use.
type Evaluator struct {
	Store Store
	// Editor may be nil. The state machine must leave it nil: editing in place changes the counted Work, and outcomes
	// depend on Work.
	Editor Editor
	// RangesHold tests comparisons of ranges. Only the state machine sets it.
	RangesHold func(ranges []command.Command) (bool, error)
	// WantsEdits makes ops report the changed elements in OpChange.Edit.
	WantsEdits bool
	// StopsAtExpiredFields makes the read of a hash with expired fields fail with ErrExpiredFields.
	// Otherwise commands see the fields that are stored.
	StopsAtExpiredFields bool
	// Work counts the bytes of the values and nodes written, and the work of ops (C11), even if they
	// were rolled back.
	Work int
	// Copied is the part of the field Work that comes from string values. Created is the number of bytes by which
	// these strings have grown beyond the bytes that the commands carried. No outcome depends on either field.
	Copied, Created int
	// OpRefusal is why the last op was refused, or zero. It is needed because the outcome of a read-only op holds
	// only the error's text.
	OpRefusal collection.Reason
	// bytesRead counts the bytes of the values that commands needed, even if they had expired.
	bytesRead uint64
	// firstOwnVersion is the first version that the transaction part in RunPart may assign to a write. It is zero
	// outside RunPart.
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

// one runs a command that reads or writes a single key.
func (e *Evaluator) one(c *command.Command) (Outcome, error) {
	switch {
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
	case c.Reads():
		stored, expired, err = e.get(c.Key)
	// This read is not added to e.bytesRead. The result of AllowsBlindWrites may change between a transaction's
	// prepare and its finish, but both steps must count the same number of bytes.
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
	if before.IsHead() && needsValue(c) {
		return Outcome{Existed: true, Refusal: WrongType}, nil
	}
	held, known := holds(&c.Condition, before)
	if !known {
		return Outcome{Refusal: Unsupported}, nil
	}
	if !held || e.namesOwnVersion(&c.Condition) {
		return Outcome{Existed: before != nil, Previous: visible(before)}, nil
	}
	out.Existed = before != nil && c.Reads()
	if c.ReturnPrevious {
		out.Previous = before
	}
	if c.Kind == command.Collection {
		err = e.writeOp(c, before, stored, &out)
	} else {
		err = e.change(c, before, stored, &out)
	}
	return out, err
}

// namesOwnVersion reports whether a condition asks for a version that the running part of a transaction assigns
// itself. Such a condition never holds; see RunPart (X5).
func (e *Evaluator) namesOwnVersion(c *command.Condition) bool {
	return c.Guard == command.IfVersion && e.firstOwnVersion != 0 && c.Version >= e.firstOwnVersion
}

// holds tests a condition on a live record, or on nil for an absent key. A record with version zero is not committed
// yet, and matches no condition on the version.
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

// change executes a write whose condition holds, and completes its outcome. The arguments stored and before are both
// the key's current record, except that before is nil if the record has expired.
func (e *Evaluator) change(c *command.Command, before, stored *keys.Record, out *Outcome) (err error) {
	now := e.Store.Now()
	next, action := e.operate(c, before, now, out)
	out.Applied = action != reject
	if action == store && c.Expiry.Timed() && next.Expired(now) {
		if stored == nil {
			return nil
		}
		action = remove
	}
	switch action {
	case reject:
		// operate has already recorded the reason in the outcome.
	case succeed:
		// Nothing changes, and no version is returned.
	case keep:
		out.Version = cmp.Or(next.Version, e.Store.Version())
		out.Expiry = next.Expiry
	case remove:
		out.Version, err = e.Store.Write(Change{Key: c.Key, Deleted: true, Replaced: stored, Kind: c.Kind})
	case store:
		next.Version = 0
		e.count(c, before, &next)
		out.Version, err = e.Store.Write(Change{Key: c.Key, Record: next, Replaced: stored, Kind: c.Kind, Expiry: c.Expiry})
		out.Expiry = next.Expiry
	}
	return err
}

// count adds the work of a command that stores a string to the evaluator's counters. The argument before is the
// previous record, or nil.
func (e *Evaluator) count(c *command.Command, before, next *keys.Record) {
	copied := len(next.Value)
	if e.Editor != nil && before != nil && len(before.Value) > 0 && copied > 0 && &before.Value[0] == &next.Value[0] {
		copied = max(len(c.Value), copied-len(before.Value)) // The value has stayed in place.
	}
	e.Work += copied
	e.Copied += copied
	if c.Kind != command.SetRange && c.Kind != command.SetBit {
		return
	}
	given := len(c.Value)
	if before != nil {
		given += len(before.Value)
	}
	e.Created += max(0, len(next.Value)-given)
}

// read executes a Read or a CollectionRead. A Read returns the head record of a collection like any other record.
// Package write decides how much of the head the response shows.
func (e *Evaluator) read(c *command.Command) (Outcome, error) {
	if c.Kind == command.CollectionRead {
		return e.readOp(c)
	}
	r, err := e.live(c.Key)
	if r == nil {
		return Outcome{Applied: true}, err
	}
	out := Outcome{Applied: true, Existed: true, Type: r.Type, Version: r.Version, Expiry: r.Expiry, Length: uint32(len(r.Value))}
	if c.ReturnPrevious {
		out.Previous = r
	}
	return out, nil
}

// live returns the record of a key, nil if it is absent or has expired (R34).
func (e *Evaluator) live(key []byte) (*keys.Record, error) {
	r, expired, err := e.get(key)
	if err != nil || expired {
		return nil, err
	}
	return r, nil
}

// get calls Store.Get, and adds the size of the value to bytesRead.
func (e *Evaluator) get(key []byte) (r *keys.Record, expired bool, err error) {
	r, expired, err = e.Store.Get(key)
	if r == nil {
		return nil, expired, err
	}
	if e.StopsAtExpiredFields && r.HasExpiredFields(e.Store.Now()) {
		return nil, false, ErrExpiredFields
	}
	e.bytesRead += uint64(len(r.Value))
	return r, expired, err
}

// reap removes an expired record, if the record still has the version that the leader found in the expiry index. The
// expired fields of a hash are removed whatever the hash's version.
func (e *Evaluator) reap(c *command.Command) (Outcome, error) {
	stored, expired, err := e.Store.Get(c.Key)
	if err == nil && stored != nil && stored.HasExpiredFields(e.Store.Now()) {
		return e.reapFields(c.Key, stored)
	}
	if err != nil || !expired || stored.Version != c.Condition.Version {
		return Outcome{}, err
	}
	_, err = e.Store.Write(Change{Key: c.Key, Deleted: true, Replaced: stored, Kind: c.Kind})
	return Outcome{Applied: true}, err
}

// evict removes a record if it still has the version that the leader chose for eviction. A key that was written since
// then must stay: it is now recently used, and may no longer have an expiry.
func (e *Evaluator) evict(c *command.Command) (Outcome, error) {
	stored, _, err := e.Store.Get(c.Key)
	if err != nil || stored == nil || stored.Version != c.Condition.Version {
		return Outcome{}, err
	}
	_, err = e.Store.Write(Change{Key: c.Key, Deleted: true, Replaced: stored, Kind: c.Kind})
	return Outcome{Applied: true}, err
}
