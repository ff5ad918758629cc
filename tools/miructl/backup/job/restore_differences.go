package job

import (
	"slices"
	"sync"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// MaxDifferingListed limits a list in the result of a restore. The list names the existing keys whose values differ
// from the backup.
const MaxDifferingListed = 10_000

// Differences counts and names the keys whose value in the cluster differs from the backup, and which the restore has
// not overwritten.
type Differences struct {
	Differing     int      `json:"differing"`
	DifferingKeys []string `json:"differing_keys,omitempty"`
}

// differingKeys collects the keys whose value in the cluster differs from the backup, and which the restore does not
// overwrite.
type differingKeys struct {
	mu    sync.Mutex
	found Differences
}

func (d *differingKeys) add(key []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.found.Differing++
	if len(d.found.DifferingKeys) < MaxDifferingListed {
		d.found.DifferingKeys = append(d.found.DifferingKeys, kvtext.Escape(key))
	}
}

// sorted returns the collected keys in order. Call it only after the restore, because it takes no lock.
func (d *differingKeys) sorted() Differences {
	slices.Sort(d.found.DifferingKeys)
	return d.found
}
