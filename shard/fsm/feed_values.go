package fsm

import (
	"errors"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// KeptValues describes the values that a shard keeps for watches of whole commits (F24). The history leaves out large
// values, and a router normally reads them from their keys. A kept value can still be read after its key has changed.
//
// Each value is a numbered record of its own, and its change has that number. The values are stored apart from the
// history, so that they make neither its pages larger nor the history shorter for backups and other watches.
type KeptValues struct {
	// Keeping says that the shard keeps the values of new changes. It implies History.Recording.
	Keeping bool
	// The stored values have the numbers from First up to Next, which is excluded. The first number is 1.
	First, Next uint64
	// These are the total sizes of all values that were ever kept, and of those that were deleted again.
	recordedBytes, trimmedBytes uint64
}

// Bytes returns the total size of the values that the shard now holds.
func (v *KeptValues) Bytes() uint64 { return v.recordedBytes - v.trimmedBytes }

// setKeeping applies a FeedKeepValues command.
func (m *Machine) setKeeping(on bool) {
	f := &m.feed
	if f.Values.Keeping == on {
		return
	}
	m.setRecording(true)
	f.Values.Keeping = on
	f.Values.First, f.Values.Next = max(f.Values.First, 1), max(f.Values.Next, 1)
	f.boundsChanged = true
}

// keep returns the number under which the next Flush stores the value. The value must stay unchanged until then.
func (f *feed) keep(value []byte, version, time uint64) uint64 {
	v := &f.Values
	v.recordedBytes += uint64(historyHeadBytes + len(value))
	f.newValues = append(f.newValues, historyRecord{first: version, last: version, time: time, recordedBytes: v.recordedBytes, changes: value})
	f.boundsChanged = true
	v.Next++
	return v.Next - 1
}

func (f *feed) firstNewValue() uint64 { return f.Values.Next - uint64(len(f.newValues)) }

// trimValues applies a FeedTrimValues command (F25).
func (m *Machine) trimValues(below uint64) (err error) {
	f, v := &m.feed, &m.feed.Values
	below = min(below, v.Next, v.First+command.MaxTrim)
	if below <= v.First {
		return nil
	}
	var last historyRecord
	if first := f.firstNewValue(); below > first {
		last = f.newValues[below-1-first]
	} else if last, err = readKeptValue(m.view, below-1); err != nil {
		return err
	}
	f.trimmedValues += below - v.First
	v.First, v.trimmedBytes = below, last.recordedBytes
	f.boundsChanged = true
	return nil
}

// flushValues adds the new values to the batch, and then the deletions, which may include new values.
func (m *Machine) flushValues(b engine.Batch) {
	f, space := &m.feed, m.view.Space()
	for i := range f.newValues {
		r := &f.newValues[i]
		m.key = keys.AppendKeptValue(m.key[:0], f.firstNewValue()+uint64(i))
		value := m.scratchFor(len(r.changes))
		*value = r.appendTo((*value)[:0])
		b.Put(space, m.key, *value)
	}
	for number := f.Values.First - f.trimmedValues; number < f.Values.First; number++ {
		m.key = keys.AppendKeptValue(m.key[:0], number)
		b.Delete(space, m.key)
	}
	if cap(f.newValues) > usualWrites {
		f.newValues = nil
	}
	clear(f.newValues)
	f.newValues, f.trimmedValues = f.newValues[:0], 0
}

// PlanValuesTrim is like PlanTrim, for the kept values.
func (m *Machine) PlanValuesTrim(beforeMs, keepBytes uint64) (Trim, error) {
	if err := m.Load(); err != nil {
		return Trim{}, err
	}
	v := &m.feed.Values
	return m.planTrim(series{readKeptValue, v.First, v.Next, v.recordedBytes}, beforeMs, keepBytes)
}

// ReadKeptValue returns the value of the change with the given keys.Change.Kept and version, or nil if the shard no
// longer has it. It can run on any goroutine.
func ReadKeptValue(view engine.View, number, version uint64) ([]byte, error) {
	r, err := readKeptValue(view, number)
	switch {
	case errors.Is(err, errTrimmed):
		return nil, nil
	// A recovery that has lost changes uses their numbers again, but never their versions.
	case err != nil, r.last != version:
		return nil, err
	}
	return r.changes, nil
}
