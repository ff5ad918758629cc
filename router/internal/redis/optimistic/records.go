package optimistic

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// "records" lets effect.Evaluator use a Tx as its storage. Shards execute commands with the same Evaluator, so a
// command behaves the same in a job as on a shard. The struct is reset for each command.
type records struct {
	tx *Tx
	// hash is the partition hash of the key that was last passed to Get. The method Now uses it to return the time on
	// that key's shard.
	hash partition.Hash
	// reader gives the current op access to the B+tree that stores its collection. Keeping it here saves an
	// allocation.
	reader nodeReader
	// changedBy says which kind of op the command has used to change collections: none, only ops of bounded cost, or
	// an op such as LREM whose cost grows with the collection.
	changedBy changedBy

	// needsTime is true if the command's result can depend on a key's TTL. Computing a TTL requires the shard's
	// current time, which a cached record lacks. So records.Get asks the shard for its time if necessary.
	needsTime bool
	// usesFieldTTL is true if the command sets or reads the TTL of a field of a hash. The shard counts that TTL from
	// a timestamp that the router puts into the op, so the timestamp must come from the shard's clock.
	usesFieldTTL bool
	// usesStream is true if the command has an op on a stream, whose IDs and idle times come from the clock.
	usesStream bool
	// sharesValues is true if the job may keep a reference to a value that the command returns. A later command, such
	// as SETBIT, must then copy that value before editing it.
	sharesValues bool
}

// Get returns the current record of a key, or nil if the key is absent. "expired" is always false: the shard returns
// only keys that have not expired, and time does not advance during an attempt.
func (s *records) Get(key []byte) (r *keys.Record, expired bool, err error) {
	e, err := s.tx.load(key)
	s.hash = e.hash
	if err == nil && (s.needsTime || s.usesStream) && !s.tx.runner.clockCheck.trusts(s.tx.clock.began) {
		err = s.tx.ensureShardTime(&e)
	}
	if err != nil || !e.exists {
		return nil, false, err
	}
	if s.needsTime {
		if err := s.tx.ensureShardTimeForTTL(&e); err != nil {
			return nil, false, err
		}
	}
	if s.usesFieldTTL {
		if err := s.tx.ensureShardTime(&e); err != nil {
			return nil, false, err
		}
	}
	if s.sharesValues && e.ownsValue {
		e.ownsValue = false
		if err := s.tx.store(e); err != nil {
			return nil, false, err
		}
	}
	r = &keys.Record{Value: e.value, Expiry: s.tx.clock.expiryOf(e), Type: e.typ}
	if !e.written {
		r.Version = s.tx.reads[string(key)].Version
	}
	return r, false, nil
}

// AllowsBlindWrites returns true: a job may overwrite any key without reading it first. The commit does not check
// such a key for changes.
func (*records) AllowsBlindWrites([]byte) bool { return true }

// Write applies a change to a key's state in the Tx. The returned version is always zero, because only the commit
// assigns versions.
func (s *records) Write(c effect.Change) (version uint64, err error) {
	e, used, err := s.tx.lookUp(c.Key)
	if err != nil {
		return 0, err
	}
	if len(c.Record.Value) > command.MaxValue && !c.Record.IsHead() {
		if err := s.admitLongPut(c.Key, len(c.Record.Value)); err != nil {
			return 0, err
		}
	}
	s.tx.wrote = true
	s.tx.usedCache = s.tx.usedCache || s.tx.usesCacheFor(c.Key)
	if s.tx.job.Call != nil {
		s.tx.example.NoteWrite(&c)
	}
	e.blind = e.blind || !used
	if p := &s.tx.savepoint; p.open {
		p.entries = append(p.entries, e)
	}
	e.written, e.created = true, e.created || (!e.exists && !c.Deleted)
	if c.String != nil {
		return 0, s.storeEdited(e, &c)
	}
	if c.Op == nil {
		return 0, s.tx.store(s.changed(e, &c))
	}
	// e.ownsValue marks e.value as the job's private copy of a string, which may be edited in place. Clear it,
	// because an op such as SUNIONSTORE can replace that string with a collection.
	e.ownsValue = false
	s.changedBy = s.changedBy.with(c.Op.Encoded)
	if e, err = s.afterOp(e, &c); err != nil {
		return 0, err
	}
	return 0, s.tx.store(e)
}

var never = &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}}

// "changed" applies the write c to a copy of the entry e, and returns the copy. The copy also records what the commit
// must send. For an op on a collection, use afterOp instead.
func (s *records) changed(e entry, c *effect.Change) entry {
	if c.Deleted {
		return entry{key: e.key, hash: e.hash, blind: e.blind, written: true, newExpiry: never, change: change{newValue: true, created: e.created, expiry: never}}
	}
	if c.Kind != command.Expire {
		e.onlyEdited = c.String != nil && e.exists && (e.onlyEdited || !e.newValue)
		e.newValue = true
		e.ownsValue = c.String != nil
		e.typ = collection.String
		e.ops, e.opBytes = nil, 0
	}
	e.exists = true
	e.value = c.Record.Value
	e.expiryMs = c.Record.Expiry
	switch {
	case c.String != nil && e.onlyEdited: // the put keeps the expiry
	case c.Record.Expiry == 0:
		e.setExpiry(never)
	case c.Expiry.Lifetime == command.For && s.tx.ttlStartsAtCommit(e.hash):
		e.setExpiry(&kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: c.Expiry.Ms}})
	case c.Expiry.Timed():
		e.setExpiry(expiryAt(c.Record.Expiry))
	}
	return e
}

func (e *entry) setExpiry(to *kvpb.Expiry) { e.newExpiry, e.expiry = to, to }

// Version always returns zero. A job's writes get their versions only when a shard applies the commit.
func (*records) Version() uint64 { return 0 }

func (s *records) Now() uint64 { return s.tx.clock.nowMs(s.hash) }

// Level returns the feature level at which the router executes a job's commands. Ops give the same results at
// all levels from level.Oldest on. A shard refuses a commit with an op that is too new for it.
func (*records) Level() level.Level { return level.Newest }

func (s *records) Savepoint() { s.tx.openSavepoint() }

func (s *records) Rollback() error { return s.tx.returnToSavepoint() }
