package importer

import (
	"fmt"

	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// NoteChange records as a shortfall that a source has changed, or that the check for this has failed with "unknown".
func NoteChange(to *exit.Shortfalls, changed bool, unknown error, remedy string) {
	switch {
	case unknown != nil:
		to.Addf("cannot tell whether the source has changed meanwhile: %v", unknown)
	case changed:
		to.Addf("the source has changed meanwhile: %s", remedy)
	}
}

// KeysByLease counts the keys of an etcd at one revision. Those without a lease count for the ID 0.
type KeysByLease map[int64]int64

// DeletedSince reports whether a client has deleted a key since the earlier count. No key may have been put in between.
// The end of a lease does not count, because leases go on expiring after their owners are stopped.
func (now KeysByLease) DeletedSince(earlier KeysByLease, exists func(lease int64) (bool, error)) (bool, error) {
	for id, keys := range earlier {
		if now[id] == keys {
			continue
		}
		if id == 0 {
			return true, nil
		}
		alive, err := exists(id)
		if err != nil {
			return false, fmt.Errorf("look up the lease %016x: %w", uint64(id), err)
		}
		if alive {
			return true, nil
		}
	}
	return false, nil
}
