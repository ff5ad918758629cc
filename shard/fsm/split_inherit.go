package fsm

import (
	"encoding/binary"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Inherit writes everything that a split's child gets from its parent, except the copied records, into the child's
// space (S14). It returns the child's first state and configuration.
//
// The child begins at the entry that ended the parent. In a forced recovery the parent may not have ended on this
// store, and the child then begins at the applied position. No batch may be open. Inherit is idempotent.
func (m *Machine) Inherit(b engine.Batch, child engine.Space, voters []ident.PeerID) (State, Configuration, error) {
	if err := m.Load(); err != nil {
		return State{}, Configuration{}, err
	}
	state := State{
		Generation: m.state.Generation + 1, Applied: m.state.Applied,
		Sequence: m.state.Sequence, Time: m.state.Time, Level: m.state.Level,
		// The child continues the parent's versions without a jump, even if the parent's VersionBase is zero (S5).
		VersionBase: m.state.Version() - m.state.Sequence,
		Mode:        m.state.Mode,
	}
	if end := m.conf.End; end != nil {
		state.Applied = end.At
	}
	m.inheritHistory(b, child)
	if m.trees.hadNodes {
		putHadNodes(b, child)
	}
	if cursor := m.counters.cursor; cursor != "" {
		putCursor(b, child, cursor)
	}
	conf := Configuration{Index: state.Applied.Index}
	for _, id := range voters {
		conf.Voters = append(conf.Voters, uint64(id))
	}
	m.inheritSessions(b, child)
	return state, conf, Bootstrap(b, child, state, conf)
}

// inheritHistory gives the child the bounds of the parent's history of changes, so that the child continues that
// history. The history's records have been copied already (S21).
func (m *Machine) inheritHistory(b engine.Batch, child engine.Space) {
	if m.feed.hasRecorded() {
		b.Put(child, keys.HistoryBounds, m.feed.encodeBounds())
	}
}

// inheritSessions copies the whole session table to the child, so that the child can answer the retry of any write
// that the parent has applied.
func (m *Machine) inheritSessions(b engine.Batch, child engine.Space) {
	s := &m.sessions
	for _, at := range s.slots[s.head:] {
		if at.refs > 0 {
			b.Put(child, keys.AppendSession(m.key[:0], at.index), at.data)
		}
	}
	if s.floor > 0 {
		b.Put(child, keys.SessionFloor, binary.LittleEndian.AppendUint64(nil, s.floor))
	}
}

// divisible reports whether the retry of a command may be divided between the children of a split.
func divisible(c *command.Command) bool { return c.Kind == command.Batch && !c.Atomic }

// appendHashes appends the hash of each key to the stored outcome of a non-atomic batch. After a split, each child
// uses the hashes to find the results of its own keys.
func appendHashes(outcome []byte, c *command.Command, l level.Level) []byte {
	if l < level.Split || !divisible(c) {
		return outcome
	}
	outcome[0] |= outcomeHashes
	for i := range c.Writes {
		outcome = binary.LittleEndian.AppendUint32(outcome, uint32(partition.Of(c.Writes[i].Key)))
	}
	return outcome
}

// parseRetry decodes the stored outcome for a retry. After a split, the retry of a batch has only
// the writes in the child's range, and gets only their results.
func parseRetry(stored []byte, retry *command.Command, l level.Level) effect.Outcome {
	if retry.Step != nil {
		return parseStepRetry(stored)
	}
	// The outcome of a transaction over several shards has only the results of the shard that decided it.
	if len(stored) > 0 && stored[0]&outcomeAttempt != 0 {
		return effect.Outcome{Refusal: effect.SessionExpired}
	}
	if l < level.Split || !divisible(retry) || len(stored) == 0 {
		return parseOutcome(stored, retry)
	}
	out, writes := splitOutcome(stored)
	switch {
	case len(writes) <= len(retry.Writes):
		return parseOutcome(stored, retry)
	case stored[0]&outcomeHashes == 0: // the outcome was stored at a feature level without splits
		return effect.Outcome{Refusal: effect.SessionExpired}
	}
	retried := make([]partition.Hash, len(retry.Writes))
	for i := range retry.Writes {
		retried[i] = partition.Of(retry.Writes[i].Key)
	}
	hashes := stored[len(stored)-4*len(writes):]
	for i, w := range writes {
		next := len(out.Writes)
		if next < len(retried) && retried[next] == partition.Hash(binary.LittleEndian.Uint32(hashes[4*i:])) {
			out.Writes = append(out.Writes, parseOutcome(w, &retry.Writes[next]))
		}
	}
	return out
}

// splitOutcome decodes a stored outcome up to its writes, which it returns undecoded.
func splitOutcome(stored []byte) (out effect.Outcome, writes [][]byte) {
	r := parser{rest: stored}
	out = r.outcomeHead(command.Batch)
	for n := r.uvarint(); n > 0 && !r.short; n-- {
		writes = append(writes, r.bytes())
	}
	return out, writes
}
