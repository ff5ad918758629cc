package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// A prepared transaction is stored as an encoded log entry. The entry holds the shard's time and feature level, and
// the TxnPrepare command without its session. It is cut into pieces of at most pieceBytes bytes, so that each fits
// into one message of a snapshot.
//
// A decision to commit or abort is stored as:
//   - the format (u8)
//   - flags (u8): 1 if committed, 2 if the "else" branch ran
//   - the attempt's deadline and the shard's time (uvarints)
//   - one key hash (u32) for each of the transaction's other shards
const (
	pieceBytes = 1 << 20

	decisionFormat    = 1
	decisionCommitted = 1
	decisionElse      = 2
)

func encodePart(c *command.Command, nowMs uint64, l level.Level) []byte {
	stored := *c
	stored.Session = command.Session{}
	var room [512]byte // Most commands fit into this buffer, so that the only allocation is the final copy.
	return bytes.Clone(stored.AppendTo(command.AppendHeader(room[:0], command.Header{Time: nowMs, Count: 1, Level: l})))
}

func decodePart(data []byte, buffers *command.Buffers) (h command.Header, c command.Command, err error) {
	h, d, err := command.Decode(data)
	d.Buffers = buffers
	if err == nil && (!d.Next(&c) || c.Kind != command.TxnPrepare) {
		err = cmp.Or(d.Err(), errors.New("it holds no TxnPrepare"))
	}
	return h, c, err
}

// parsePart decodes a prepared transaction from its stored form. The result keeps a reference to the given bytes.
func (m *Machine) parsePart(data []byte) (*Part, error) {
	h, c, err := decodePart(data, nil)
	if err != nil {
		return nil, fmt.Errorf("a prepared part: %w", err)
	}
	return m.newPart(&c, data, h.Time, h.Level)
}

// newPart builds the in-memory state of a prepared transaction, including its locks, from the TxnPrepare command c.
// "data" is the encoding of c that is stored in the engine. The result keeps no reference to c.
func (m *Machine) newPart(c *command.Command, data []byte, preparedMs uint64, l level.Level) (*Part, error) {
	p := &Part{Attempt: c.Step.Attempt, PreparedMs: preparedMs, Hash: partition.Of(c.Writes[0].Key), data: data, level: l}
	p.nowMs = cmp.Or(c.Step.FrozenMs, preparedMs)
	if len(c.Counts()) > 0 {
		p.Hash, p.spans, p.IsFlush = c.Step.Hash, c.Spans(), c.IsFlush()
	}
	return p, m.findLocks(p, c)
}

func (d *Decision) appendTo(b []byte) []byte {
	var flags byte
	if d.Committed {
		flags |= decisionCommitted
	}
	if d.Else {
		flags |= decisionElse
	}
	b = binary.AppendUvarint(append(b, decisionFormat, flags), d.Limit)
	b = binary.AppendUvarint(b, d.DecidedMs)
	for _, hash := range d.Participants {
		b = binary.LittleEndian.AppendUint32(b, uint32(hash))
	}
	return b
}

func parseDecision(a command.Attempt, value []byte) (*Decision, error) {
	if err := keys.CheckFormat(value, decisionFormat); err != nil {
		return nil, fmt.Errorf("the decision on transaction %v: %w", a.ID, err)
	}
	r := parser{rest: value[1:]}
	flags := r.byte()
	a.Limit = r.uvarint()
	d := &Decision{Attempt: a, DecidedMs: r.uvarint(), Committed: flags&decisionCommitted != 0, Else: flags&decisionElse != 0}
	if r.short || len(r.rest)%4 != 0 {
		return nil, fmt.Errorf("the decision on transaction %v is truncated", a.ID)
	}
	for hash := range slices.Chunk(r.rest, 4) {
		d.Participants = append(d.Participants, partition.Hash(binary.LittleEndian.Uint32(hash)))
	}
	return d, nil
}

// decisionChange is a buffered write or deletion of a Decision. The next Flush adds it to the engine batch.
type decisionChange struct {
	*Decision
	removed bool
}

// flushTxns writes what the batch has changed in the table of open transactions. A transaction that is both prepared
// and finished within the batch is never written.
func (m *Machine) flushTxns(b engine.Batch) {
	t, space := &m.txns, m.view.Space()
	if len(t.finished)+len(t.fresh)+len(t.decisions) == 0 {
		return
	}
	for _, p := range t.finished {
		for piece := 0; p.persisted && piece*pieceBytes < len(p.data); piece++ {
			m.key = keys.AppendPart(m.key[:0], p.ID, uint8(piece))
			b.Delete(space, m.key)
		}
	}
	for _, p := range t.fresh {
		p.persisted = !p.finished
		for piece := 0; p.persisted && piece*pieceBytes < len(p.data); piece++ {
			m.key = keys.AppendPart(m.key[:0], p.ID, uint8(piece))
			b.Put(space, m.key, p.data[piece*pieceBytes:min((piece+1)*pieceBytes, len(p.data))])
		}
	}
	for _, change := range t.decisions {
		m.key = keys.AppendDecision(m.key[:0], change.Home, change.ID)
		if change.removed {
			b.Delete(space, m.key)
			continue
		}
		m.value = change.appendTo(m.value[:0])
		b.Put(space, m.key, m.value)
	}
	t.flushed = append(t.flushed, t.finished...)
	t.finished, t.fresh, t.decisions = emptied(t.finished), emptied(t.fresh), emptied(t.decisions)
}

func emptied[T any](s []T) []T {
	clear(s)
	return s[:0]
}

func (m *Machine) loadTxns() error {
	if m.state.Level < past.Transactions {
		return nil
	}
	stored, err := m.readTxns()
	if err != nil {
		return err
	}
	parts := make([]*Part, len(stored))
	for i, data := range stored {
		if parts[i], err = m.parsePart(data); err != nil {
			return err
		}
		parts[i].persisted = true
	}
	slices.SortStableFunc(parts, func(a, b *Part) int { return cmp.Compare(a.PreparedMs, b.PreparedMs) })
	for _, p := range parts {
		m.txns.table.addPart(p)
	}
	return nil
}

// readTxns reads the shard's transaction records from the engine. It adds the commit and abort decisions to the
// in-memory table, and returns the prepared transactions, still encoded.
func (m *Machine) readTxns() (parts [][]byte, err error) {
	it, err := m.Iterate(keys.Txn.Bounds())
	if err != nil {
		return nil, err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		home, id, isDecision := keys.ParseDecision(it.Key())
		piece, isPart := keys.ParsePart(it.Key())
		switch {
		case isDecision:
			d, err := parseDecision(command.Attempt{ID: id, Home: home}, it.Value())
			if err != nil {
				return nil, err
			}
			m.txns.index(d)
		case isPart && piece == 0:
			parts = append(parts, bytes.Clone(it.Value()))
		case isPart && len(parts) > 0:
			parts[len(parts)-1] = append(parts[len(parts)-1], it.Value()...)
		default:
			return nil, fmt.Errorf("the key %x of a transaction's record is malformed", it.Key())
		}
	}
	return parts, it.Err()
}

// The outcome of a TxnDecide is stored to answer retries. appendAttempt appends two things to that encoded outcome:
// the attempt's ID, and the results from the transaction's other shards.
//
// If the router has not sent those results, a retry cannot get a full answer. appendAttempt then returns an empty
// outcome, so the session only remembers that the command has run.
func appendAttempt(outcome []byte, c *command.Command, out *effect.Outcome) []byte {
	others := c.Step.OthersOf(out.Else).Results
	switch {
	// If the transaction was refused because its results are too large to store, omit the other shards' results.
	// Store just the refusal, so that a retry gets the same answer.
	case out.Refusal == effect.ResultNotKept:
		others = nil
	case len(others) == 0:
		return outcome[:0]
	}
	outcome[0] |= outcomeAttempt
	return append(append(outcome, c.Step.ID[:]...), others...)
}

// parseStepRetry decodes a stored outcome, to answer the retry of a multi-shard transaction (X10).
//
// A split can turn a single-shard transaction into a multi-shard one between two tries. The stored outcome then
// includes results for keys that this shard does not own. parseStepRetry returns those too.
func parseStepRetry(stored []byte) effect.Outcome {
	if len(stored) == 0 {
		return effect.Outcome{Refusal: effect.SessionExpired}
	}
	r := parser{rest: stored}
	result := r.outcomeHead(command.TxnDecide)
	for n := r.uvarint(); n > 0 && !r.short; n-- {
		result.Writes = append(result.Writes, parseOutcome(r.bytes(), &command.Command{Kind: effect.AnyKind}))
	}
	decided := &effect.StepOutcome{Result: &result}
	if stored[0]&outcomeAttempt != 0 {
		copy(decided.ResultOf[:], r.next(uint64(len(decided.ResultOf))))
		decided.Others = bytes.Clone(r.rest)
	}
	invariant.True(!r.short, "cannot decode a stored outcome: %x", stored)
	return effect.Outcome{Step: decided}
}
