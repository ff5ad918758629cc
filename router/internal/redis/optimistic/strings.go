package optimistic

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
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

// Edit implements effect.Editor.
func (s *records) Edit(key []byte, length int, patches []collection.Patch) []byte {
	e := s.tx.entries[string(key)]
	if !e.ownsValue {
		return nil
	}
	value := append(e.value, make([]byte, length-len(e.value))...)
	if p := &s.tx.savepoint; p.open {
		for _, patch := range patches {
			place := value[patch.At:patch.End()]
			p.overwritten = append(p.overwritten, overwritten{place, bytes.Clone(place)})
		}
	}
	return value
}

// showsValues reports whether the response to a command may include a key's value. Such a response points to the
// value's bytes, so the job must no longer edit them in place.
func showsValues(c *command.Command) bool {
	return c.ReturnPrevious || c.Condition.Guard != command.Unguarded ||
		slices.ContainsFunc(c.Writes, func(part command.Command) bool { return showsValues(&part) })
}
