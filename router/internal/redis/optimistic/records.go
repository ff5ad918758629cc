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

// records is a Tx as the Store of an evaluator, for one command.
type records struct {
	tx        *Tx
	hash      partition.Hash // of the last Get
	reader    nodeReader
	changedBy changedBy

	needsTime, timesFields bool
}

// Get never reports an expired record: the shard has returned it, and no key expires during a job.
func (s *records) Get(key []byte) (r *keys.Record, expired bool, err error) {
	e, err := s.tx.load(key)
	s.hash = e.hash
	if err != nil || !e.exists {
		return nil, false, err
	}
	if s.needsTime {
		if err := s.tx.readTime(&e); err != nil {
			return nil, false, err
		}
	}
	if s.timesFields {
		if err := s.tx.readTimeOfFields(&e); err != nil {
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

func (s *records) Write(c effect.Change) (version uint64, err error) {
	e, used, err := s.tx.lookUp(c.Key)
	if err != nil {
		return 0, err
	}
	s.tx.wrote = true
	s.tx.usedCache = s.tx.usedCache || s.tx.caches(c.Key)
	if s.tx.job.Call != nil {
		s.tx.example.noteWrite(&c)
	}
	e.blind = e.blind || !used
	if p := &s.tx.savepoint; p.open {
		p.entries = append(p.entries, e)
	}
	e.written = true
	if c.Op == nil {
		return 0, s.tx.store(s.changed(e, &c))
	}
	s.changedBy = s.changedBy.with(c.Op.Encoded)
	if e, err = s.afterOp(e, &c); err != nil {
		return 0, err
	}
	return 0, s.tx.store(e)
}

var never = &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}}

// changed returns an entry after a change, with what the commit must write for it.
func (s *records) changed(e entry, c *effect.Change) entry {
	if c.Deleted {
		return entry{key: e.key, hash: e.hash, blind: e.blind, written: true, newExpiry: never, change: change{newValue: true, expiry: never}}
	}
	e.exists = true
	e.value = c.Record.Value
	e.expiryMs = c.Record.Expiry
	if c.Kind != command.Expire {
		e.newValue = true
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

// Version is zero: only the commit assigns versions.
func (*records) Version() uint64 { return 0 }

func (s *records) Now() uint64 { return s.tx.clock.nowMs(s.hash) }

// Level is the newest whatever the shard's. A commit holds plain writes, which every replica
// applies alike, and ops, which a shard below their level refuses.
func (*records) Level() level.Level { return level.Newest }

func (s *records) Savepoint() { s.tx.openSavepoint() }

func (s *records) Rollback() error { return s.tx.returnToSavepoint() }
