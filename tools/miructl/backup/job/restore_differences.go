package job

import (
	"slices"
	"sync"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// MaxDifferingListed bounds the differing keys that a restore names.
const MaxDifferingListed = 10_000

// Differences counts and names the existing keys that a restore has kept, although the backup has other contents.
type Differences struct {
	Differing     int      `json:"differing"`
	DifferingKeys []string `json:"differing_keys,omitempty"`
}

// differingKeys collects the keys that a restore keeps although the backup has other contents for them.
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
