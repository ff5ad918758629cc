package fsm

import (
	"bytes"
	"math"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// Redating is the pass that follows a [TimeReset], and sets back the expiries that were computed from the wrong time
// (R86). Otherwise a lock that was taken then would last until the clocks get there.
//
// From past.TimeJumps on, a record says when its TTL started. No TTL can have started in the future, so such a TTL
// starts anew. That never ends it early, whatever the clocks have done, because it really started before the present.
// All other expiries stay. The entries of lower levels follow [TimeReset.redate].
type Redating struct {
	Pending bool
	// Changed counts the keys whose TTL has started anew.
	Changed uint64
	// expiring is the size of the expiry index at the reset.
	expiring uint64
}

// Left counts the keys that had an expiry at the reset, and were not set back.
func (r Redating) Left() uint64 { return r.expiring - min(r.expiring, r.Changed) }

// dateExpiry stores with a write how long its TTL is, and redates an expiry that the write carries over. nowMs is the
// time by which the write runs, so the key stays alive for the rest of its transaction.
func (m *Machine) dateExpiry(c *effect.Change, nowMs, shardMs uint64) {
	if m.state.Level < past.TimeJumps {
		m.state.LastReset.redate(c, nowMs)
		return
	}
	r, old := &c.Record, c.Replaced
	switch {
	case r.Expiry == 0, m.state.Mode.Kind == command.Standby: // a standby's expiries are those of its primary
		r.TTL = 0
	case c.Expiry.Lifetime == command.For:
		r.TTL = r.Expiry - nowMs
	case c.Op != nil && c.Op.From != nil: // a rename brings its source's TTL
	case old != nil && old.Expiry == r.Expiry:
		r.TTL = old.TTL
	default:
		r.TTL = 0
	}
	if r.StartMs() > shardMs {
		r.Expiry = shardMs + r.TTL
	}
	if r.TTL != 0 && old != nil && old.StartMs() > shardMs {
		m.editTimeline().Redating.Changed++
	}
}

// endRedating applies an EndRedating command. That of an earlier reset has no effect.
func (m *Machine) endRedating(fromMs uint64) (applied bool) {
	applied = m.timeline.Redating.Pending && fromMs == m.state.LastReset.FromMs
	if applied {
		m.editTimeline().Redating.Pending = false
	}
	return applied
}

// PlanRedating returns the next command of the [Redating] after the last reset. The pass also resumes the pruning of
// sorted sets (C31).
//
// The search begins at the cursor, which is nil at first, and "next" is nil at its end. The command is nil if there is
// nothing to do for now. Call it only when all applied writes have been committed to the engine.
func (m *Machine) PlanRedating(cursor []byte) (c *command.Command, next []byte, err error) {
	reset := m.state.LastReset
	// A transaction that was prepared in the wrong time starts its TTLs there, and could do so behind the cursor.
	if slices.ContainsFunc(m.txns.table.parts, func(p *Part) bool { return p.PreparedMs > m.state.Time }) {
		return nil, keys.AppendExpiry(nil, reset.ToMs, nil), nil
	}
	end := keys.AppendExpiry(nil, math.MaxUint64, nil)
	if bytes.Equal(cursor, end) {
		return &command.Command{Kind: command.EndRedating, Number: int64(reset.FromMs)}, nil, nil
	}
	c, next, err = m.searchRedating(cursor, reset.ToMs, end)
	if c == nil {
		c = &command.Command{Kind: command.Tick} // lets the next step follow at once
	}
	if next == nil {
		next = end
	}
	return c, next, err
}

// searchRedating takes one step through the expiry index, from the cursor or else from the time firstMs.
func (m *Machine) searchRedating(cursor []byte, firstMs uint64, end []byte) (c *command.Command, next []byte, err error) {
	if cursor == nil {
		cursor = keys.AppendExpiry(nil, firstMs, nil)
	}
	it, err := m.Iterate(cursor, end)
	if err != nil {
		return nil, nil, err
	}
	defer it.Close()
	var writes []command.Command
	for ok, seen, size := it.First(), 0, 0; ok; ok, seen = it.Next(), seen+1 {
		if seen == MaxReap || size >= maxRedatedBytes {
			next = bytes.Clone(it.Key())
			break
		}
		r, key, err := m.readIndexed(it.Key(), it.Value())
		if err != nil {
			return nil, nil, err
		}
		size += len(r.Value)
		// A gate would refuse the whole batch. A copy gets its new expiry from its original (G4).
		if kind := m.state.Gates.Of(key).Kind; kind == command.GateLoading || kind == command.GateMoved {
			continue
		}
		if r.StartMs() > m.state.Time && m.state.Mode.Kind != command.Standby {
			writes = append(writes, command.Command{
				Kind: command.Expire, Key: bytes.Clone(key), Expiry: command.Expiry{Lifetime: command.For, Ms: r.TTL, IsLease: r.IsLease},
				Condition: command.Condition{Guard: command.IfVersion, Version: r.Version},
			})
		}
		if r.NeedsPrune(m.state.Time) {
			writes = append(writes, Reap(key, r.Version))
		}
	}
	if len(writes) > 0 {
		c = &command.Command{Kind: command.Batch, Writes: writes}
	}
	return c, next, it.Err()
}

// readIndexed returns the record that an entry of the expiry index names, or a zero record if there is none.
func (m *Machine) readIndexed(indexKey, indexValue []byte) (keys.Record, []byte, error) {
	_, key, _, err := keys.ParseExpiry(indexKey, indexValue)
	if err != nil {
		return keys.Record{}, nil, err
	}
	r, err := m.read(key)
	if r == nil {
		return keys.Record{}, key, err
	}
	return *r, key, err
}
