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

// records adapts a Tx to the Store interface of the shards' evaluator, for one command. A job thus runs its commands
// with the same code as a shard.
type records struct {
	tx *Tx
	// hash is the hash of the key that records.Get was last called with. The method Now returns the time of that
	// key's shard.
	hash partition.Hash
	// reader supplies the tree nodes for the current op. Keeping it here saves an allocation.
	reader nodeReader
	// changedBy says whether the command has changed a collection, and whether the cost of that can grow with the
	// collection's size.
	changedBy changedBy

	// needsTime is true if the command's result can depend on the TTL of a key. The method Get then makes sure that
	// the shard's time is known, because a cached record does not include that time.
	needsTime bool
	// usesFieldTTL is true if the command sets or reads the TTL of a field of a hash.
	usesFieldTTL bool
	// sharesValues is true if the job may keep a value that the command returns.
	sharesValues bool
}

// Get returns the current record of a key, or nil if the key is absent. It never reports an expired record, because the
// shard has returned the record as live and time does not advance during an attempt.
func (s *records) Get(key []byte) (r *keys.Record, expired bool, err error) {
	e, err := s.tx.load(key)
	s.hash = e.hash
	if err != nil || !e.exists {
		return nil, false, err
	}
	if s.needsTime {
		if err := s.tx.ensureShardTime(&e); err != nil {
			return nil, false, err
		}
	}
	if s.usesFieldTTL {
		if err := s.tx.ensureShardTimeForFields(&e); err != nil {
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

// AllowsBlindWrites lets a job overwrite a key without reading or comparing it.
func (*records) AllowsBlindWrites([]byte) bool { return true }

// Write applies a change to the entry of its key. The version is always zero, because only the commit assigns versions.
func (s *records) Write(c effect.Change) (version uint64, err error) {
	e, used, err := s.tx.lookUp(c.Key)
	if err != nil {
		return 0, err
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
	e.written = true
	if c.Op == nil {
		return 0, s.tx.store(s.changed(e, &c))
	}
	e.ownsValue = false // An op can replace a string.
	s.changedBy = s.changedBy.with(c.Op.Encoded)
	if e, err = s.afterOp(e, &c); err != nil {
		return 0, err
	}
	return 0, s.tx.store(e)
}

var never = &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}}

// changed returns the entry that results from a write other than an op on a collection. The entry also records what
// the commit must write.
func (s *records) changed(e entry, c *effect.Change) entry {
	if c.Deleted {
		return entry{key: e.key, hash: e.hash, blind: e.blind, written: true, newExpiry: never, change: change{newValue: true, expiry: never}}
	}
	e.exists = true
	e.value = c.Record.Value
	e.expiryMs = c.Record.Expiry
	if c.Kind != command.Expire {
		e.newValue = true
		e.ownsValue = IsEdit(c.Kind)
		e.typ = collection.String
		e.ops, e.opBytes = nil, 0
	}
	switch {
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

// Version returns zero, because only the commit assigns versions.
func (*records) Version() uint64 { return 0 }

func (s *records) Now() uint64 { return s.tx.clock.nowMs(s.hash) }

// Level returns the newest feature level, whichever level the shard has. That is safe because a commit holds only plain
// writes, which every level applies alike, and ops, which a shard refuses if its level is too low.
func (*records) Level() level.Level { return level.Newest }

func (s *records) Savepoint() { s.tx.openSavepoint() }

func (s *records) Rollback() error { return s.tx.returnToSavepoint() }
