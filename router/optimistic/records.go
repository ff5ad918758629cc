package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
)

// records is a Tx as the Store of an evaluator, for one command.
type records struct {
	tx *Tx
	// replaced are the entries that were overwritten since Savepoint, oldest first.
	replaced    []entry
	inSavepoint bool
}

// Get never reports an expired record: the shard has returned it, and no key expires during a job.
func (s *records) Get(key []byte) (r *keys.Record, expired bool, err error) {
	e, err := s.tx.load(key)
	if err != nil || !e.exists {
		return nil, false, err
	}
	r = &keys.Record{Value: e.value, Expiry: s.tx.clock.expiryOf(e)}
	if !e.written() {
		r.Version = s.tx.reads[string(key)].Version
	}
	return r, false, nil
}

// AllowsBlindWrites is false, because the commit compares every key that it writes.
func (*records) AllowsBlindWrites() bool { return false }

func (s *records) Write(c effect.Change) (version uint64, err error) {
	e := s.tx.entries[string(c.Key)]
	if s.inSavepoint {
		s.replaced = append(s.replaced, e)
	}
	return 0, s.tx.store(s.changed(e, &c))
}

var never = &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}}

// changed returns an entry after a change, with what the commit must write for it.
func (s *records) changed(e entry, c *effect.Change) entry {
	if c.Deleted {
		return entry{key: e.key, newValue: true, newExpiry: never}
	}
	e.exists = true
	e.value = c.Record.Value
	e.expiryMs = c.Record.Expiry
	e.newValue = e.newValue || c.Kind != command.Expire
	switch {
	case c.Record.Expiry == 0:
		e.newExpiry = never
	case c.Expiry.Lifetime == command.For && !s.tx.ttlFromRead:
		e.newExpiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: c.Expiry.Ms}}
	case c.Expiry.Timed():
		e.newExpiry = expiryAt(c.Record.Expiry)
	}
	return e
}

// Version is zero: only the commit assigns versions.
func (*records) Version() uint64 { return 0 }

func (s *records) Now() uint64 { return s.tx.clock.nowMs() }

// Level is the newest whatever the shard's. A commit holds only plain writes, which every replica
// applies alike.
func (*records) Level() level.Level { return level.Newest }

func (s *records) Savepoint() { s.inSavepoint = true }

// Rollback leaves the keys among those that the commit compares, since they decided the failure.
func (s *records) Rollback() error {
	for _, e := range slices.Backward(s.replaced) {
		if err := s.tx.store(e); err != nil {
			return err
		}
	}
	return nil
}
