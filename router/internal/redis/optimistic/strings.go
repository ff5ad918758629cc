package optimistic

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// A job that edits a string, as with SETBIT, copies it at the first edit. It then owns that copy, and makes further
// edits in place. The job stops owning the copy as soon as anything else may refer to it: a response that shows the
// value, or the commit. Records that were read, and the values of earlier jobs, thus never change.

// overwritten records the bytes that an edit in place has replaced, so that a savepoint can restore them.
type overwritten struct {
	// place is the edited part of a value. The field "was" is a copy of that part from before the edit.
	place, was []byte
}

// IsEdit reports whether a kind of write changes only a part of a string.
func IsEdit(kind command.Kind) bool {
	return kind == command.Append || kind == command.SetRange || kind == command.SetBit
}

// Edit implements effect.Editor.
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

// showsValues reports whether the response to a command may refer to the value of a key.
func showsValues(c *command.Command) bool {
	return c.ReturnPrevious || c.Condition.Guard != command.Unguarded ||
		slices.ContainsFunc(c.Writes, func(part command.Command) bool { return showsValues(&part) })
}

// Peek is like Do for a get, but the value in the response is valid only until the job's next request. In return, the
// next edit of that string can still happen in place, whereas after Do it must make a copy.
func (tx *Tx) Peek(r *kvpb.GetRequest) (*kvpb.Response, error) {
	c := write.ReadOf(r)
	return tx.get(&c, false)
}
