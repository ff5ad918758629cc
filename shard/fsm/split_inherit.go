package fsm

import (
	"encoding/binary"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Inherit copies this shard's metadata and sessions to one child of a split, using the batch b (S14). The user data
// is copied separately. Inherit returns the child's first state and configuration, and is idempotent. Call it only
// when all applied writes have been committed to the engine.
//
// The child's log begins at the entry that completed the split. In a forced recovery, this replica may not have
// applied that entry. The child's log then begins at the replica's applied position.
func (m *Machine) Inherit(b engine.Batch, child engine.Space, voters []ident.PeerID) (State, Configuration, error) {
	if err := m.Load(); err != nil {
		return State{}, Configuration{}, err
	}
	state := State{
		Generation: m.state.Generation + 1, Applied: m.state.Applied,
		Sequence: m.state.Sequence, Time: m.state.Time, Level: m.state.Level,
		// The child must continue the parent's version numbers without a jump (S5). So compute the offset VersionBase
		// instead of copying it. The parent's field may be zero, which means that the offset depends on the
		// generation. The child has a higher generation, and would get a different offset.
		VersionBase: m.state.Version() - m.state.Sequence,
		Mode:        m.state.Mode,
		LastReset:   m.state.LastReset,
		Gates:       m.state.Gates,
		GateEpoch:   m.state.GateEpoch,

		MajoritySync: m.state.MajoritySync,
	}
	if end := m.conf.End; end != nil {
		state.Applied = end.At
	}
	m.inheritHistory(b, child)
	m.inheritTimeline(b, child)
	m.inheritAncestry(b, child)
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

// inheritHistory copies the metadata of the parent's change history to a child of a split, so that the child
// continues that history. The history's records have been copied already (S21).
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

// divisible reports whether c is a non-atomic batch. If such a batch is retried after a split, each child shard gets
// only the writes for its own keys.
func divisible(c *command.Command) bool { return c.Kind == command.Batch && !c.Atomic }

// appendHashes appends the hash of each key to the stored outcome of a non-atomic batch. If the shard splits and the
// batch is then retried, each child shard gets only its own share of the writes. The hashes let the child pick the
// matching results from the stored outcome.
func appendHashes(outcome []byte, c *command.Command, l level.Level) []byte {
	if l < past.Split || !divisible(c) {
		return outcome
	}
	outcome[0] |= outcomeHashes
	for i := range c.Writes {
		outcome = binary.LittleEndian.AppendUint32(outcome, uint32(partition.Of(c.Writes[i].Key)))
	}
	return outcome
}

// parseRetry decodes the stored outcome of a write, to answer its retry. If the shard has split since the first try,
// a retried batch holds only the writes for this child shard. parseRetry then returns only the results of those
// writes.
func parseRetry(stored []byte, retry *command.Command, l level.Level) effect.Outcome {
	if retry.Step != nil {
		return parseStepRetry(stored)
	}
	// A transaction may first run over several shards, and then be retried as a single-shard command. In that case,
	// report the outcome as unknown. This shard cannot give a full answer, because the other shards' results are
	// stored in a format that only routers decode.
	if len(stored) > 0 && stored[0]&outcomeAttempt != 0 {
		return effect.Outcome{Refusal: effect.SessionExpired}
	}
	if l < past.Split || !divisible(retry) || len(stored) == 0 {
		return parseOutcome(stored, retry)
	}
	out, writes := splitOutcome(stored)
	switch {
	case len(writes) <= len(retry.Writes):
		return parseOutcome(stored, retry)
	// Here the retry has fewer writes than the original batch, because the shard has split. Picking their results
	// requires the stored key hashes, which are missing below past.Split. Without the hashes, report the outcome as
	// unknown.
	case stored[0]&outcomeHashes == 0:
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

// splitOutcome decodes the stored outcome of a batch. The results of the individual writes are returned separately,
// still encoded.
func splitOutcome(stored []byte) (out effect.Outcome, writes [][]byte) {
	r := parser{rest: stored}
	out = r.outcomeHead(command.Batch)
	for n := r.uvarint(); n > 0 && !r.short; n-- {
		writes = append(writes, r.bytes())
	}
	return out, writes
}
