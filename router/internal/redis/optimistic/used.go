package optimistic

import (
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
)

// UsedKey is the state of a key that a job of the round has used.
type UsedKey struct {
	Key    []byte
	Exists bool
	Type   collection.Type
}

// Used yields the keys that the round has used so far, in no order. A job that scans the stores corrects
// the result with them. It must not use the Tx meanwhile.
func (tx *Tx) Used() iter.Seq[UsedKey] {
	return func(yield func(UsedKey) bool) {
		for _, e := range tx.entries {
			if !yield(UsedKey{e.key, e.exists, e.typ}) {
				return
			}
		}
	}
}
