package optimistic

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// This file lets a job edit a string in place, as with SETBIT. The job's first edit makes a private copy of the
// string, and later edits change that copy. Once a response or the commit may refer to the copy, the next edit makes
// a new one. So an edit never changes bytes that came from a shard or from an earlier job.

// overwritten saves the old bytes when a command such as SETRANGE edits a string in place. They are restored if the
// command is undone.
type overwritten struct {
	// place is the edited part of a value. The field "was" is a copy of that part from before the edit.
	place, was []byte
}

// IsEdit reports whether a kind of write changes only a part of a string.
func IsEdit(kind command.Kind) bool {
	return kind == command.Append || kind == command.SetRange || kind == command.SetBit
}

// Edit implements effect.Editor. It returns a key's string so that the caller can change value[start:end] in place. A
// string that is too short is padded with zeros. Edit returns nil if the string's memory is shared, and the caller
// must then make a copy.
func (s *records) Edit(key []byte, start, end int) []byte {
	e := s.tx.entries[string(key)]
	if !e.ownsValue {
		return nil
	}
	value := e.value
	if end > len(value) {
		value = append(value, make([]byte, end-len(value))...)
	}
	if p := &s.tx.savepoint; p.open {
		p.overwritten = append(p.overwritten, overwritten{value[start:end], bytes.Clone(value[start:end])})
	}
	return value
}

// showsValues reports whether the response to a command may include a key's value. Such a response points to the
// value's bytes, so the job must no longer edit them in place.
func showsValues(c *command.Command) bool {
	return c.ReturnPrevious || c.Condition.Guard != command.Unguarded ||
		slices.ContainsFunc(c.Writes, func(part command.Command) bool { return showsValues(&part) })
}

// Peek executes a get like Tx.Do, but the returned value is valid only until the job's next request. That saves a
// copy: a later command such as SETBIT can edit the string in place, whereas after Tx.Do it must copy the string
// first.
func (tx *Tx) Peek(r *kvpb.GetRequest) (*kvpb.Response, error) {
	c := write.ReadOf(r)
	return tx.get(&c, false)
}
