package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// The state machine never reads a clock to decide whether a key has expired (R34). It uses the shard's time, which is
// the highest timestamp of any applied entry.
//
// An index lists all expiring keys in order of time (keys.Expiry). A Redis hash is listed under its earliest expiry,
// whether of the key or of a field, and a sorted set also for its next prune (C31). The leader scans the index, and
// proposes Reap commands to remove what is due.

// expiries is the in-memory summary of the expiry index.
type expiries struct {
	// indexed is the number of entries in the expiry index, the current batch included. While it is 0, a Put need not
	// look for an old index entry to remove.
	indexed uint64
	stored  uint64 // the value of "indexed" that was last written to the engine
	// The search for expired keys starts at the time "due", and there at dueKey. No entry lies before that place. It is
	// only a local hint, and no replicated state depends on it.
	due    uint64
	dueKey []byte
	// written counts the entries that clients have added since the machine began.
	written uint64
	// addedBytes is what their Reaps will cost, since the last search (see reapedBytes).
	addedBytes int
	ahead      *lookAhead // nil unless the last search has left expired keys
}

// rewind makes the next search include all entries of a time.
func (e *expiries) rewind(ms uint64) {
	if ms <= e.due {
		e.due, e.dueKey = ms, nil
	}
}

func (e *expiries) count(w *write) {
	if w.former != 0 {
		invariant.True(e.indexed > 0, "a record expires, and the index of expiries is empty")
		e.indexed--
	}
	if !w.deleted && w.record.Due() != 0 {
		e.indexed++
	}
}

func (m *Machine) flushExpiry(b engine.Batch, w *write) {
	if w.former != 0 {
		m.key = keys.AppendExpiry(m.key[:0], w.former, w.key)
		b.Delete(m.view.Space(), m.key)
	}
	due := w.record.Due()
	if w.deleted || due == 0 {
		return
	}
	m.key = keys.AppendExpiry(m.key[:0], due, w.key)
	m.value = binary.LittleEndian.AppendUint64(m.value[:0], w.record.Version)
	b.Put(m.view.Space(), m.key, m.value)
	m.expiry.rewind(due)
	if w.cause.kind != command.Reap {
		m.expiry.written++
		if m.expiry.ahead != nil {
			m.expiry.addedBytes += reapedBytes(&w.record)
		}
	}
}

// flushExpiryCount writes the number of entries in the expiry index, if that number has changed.
func (m *Machine) flushExpiryCount(b engine.Batch) {
	if m.expiry.indexed == m.expiry.stored {
		return
	}
	m.expiry.stored = m.expiry.indexed
	putExpiryCount(b, m.view.Space(), m.expiry.stored)
}

func putExpiryCount(b engine.Batch, space engine.Space, count uint64) {
	if count == 0 {
		b.Delete(space, keys.ExpiryCount)
		return
	}
	b.Put(space, keys.ExpiryCount, binary.LittleEndian.AppendUint64(nil, count))
}

func (m *Machine) loadExpiries() (err error) {
	m.expiry.stored, err = loadExpiryCount(m.view)
	m.expiry.indexed = m.expiry.stored
	return err
}

func loadExpiryCount(view engine.View) (uint64, error) {
	value, ok, err := view.Get(keys.ExpiryCount)
	if err != nil || !ok {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("the number of expiries has %d bytes", len(value))
	}
	return binary.LittleEndian.Uint64(value), nil
}

// Expiries returns the number of records that will expire. It is valid only after the first call of Apply.
func (m *Machine) Expiries() uint64 { return m.expiry.indexed }

// ExpiriesWritten counts the writes of records that will expire. It is local to this machine.
func (m *Machine) ExpiriesWritten() uint64 { return m.expiry.written }

// NoneDue is the result of Machine.NextDue if no record is waiting to expire.
const NoneDue = math.MaxUint64

// NextDue returns a lower bound on the time at which the next record or [upload] expires, or NoneDue if there is no expiry to
// wait for.
func (m *Machine) NextDue() uint64 {
	switch {
	case m.conf.End != nil:
		return NoneDue
	case m.loaded && m.expiry.indexed == 0:
		return m.nextLapse()
	}
	return min(m.expiry.due, m.nextLapse())
}

// Reap returns the command that removes an expired key, provided that the key still has the given version. For a
// Redis hash with expired fields, the command removes such fields instead. Reap copies the key.
func Reap(key []byte, version uint64) command.Command {
	return command.Command{Kind: command.Reap, Key: bytes.Clone(key), Condition: command.Condition{Guard: command.IfVersion, Version: version}}
}
