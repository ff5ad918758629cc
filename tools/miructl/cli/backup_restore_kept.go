package cli

import (
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// The bounds on the differing keys that a restore names: in JSON or YAML, and in text.
const (
	maxDifferingListed = 10_000
	maxDifferingShown  = 20
)

// differingKeys collects the keys that a restore keeps although the backup has other contents for them.
type differingKeys struct {
	mu   sync.Mutex
	view differingView
}

func (d *differingKeys) add(key []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view.Differing++
	if len(d.view.DifferingKeys) < maxDifferingListed {
		d.view.DifferingKeys = append(d.view.DifferingKeys, kvtext.Escape(key))
	}
}

// sorted is for after the restore.
func (d *differingKeys) sorted() differingView {
	slices.Sort(d.view.DifferingKeys)
	return d.view
}

type differingView struct {
	Differing     int      `json:"differing"`
	DifferingKeys []string `json:"differing_keys,omitempty"`
}

func (v differingView) showDiffering(out io.Writer) {
	if v.Differing == 0 {
		return
	}
	fmt.Fprintf(out, "kept, and different in the backup: %s; --existing overwrite replaces them\n", plural.Of(v.Differing, "key"))
	for _, key := range v.DifferingKeys[:min(v.Differing, maxDifferingShown)] {
		fmt.Fprintf(out, "  %s\n", key)
	}
	if more := v.Differing - maxDifferingShown; more > 0 {
		fmt.Fprintf(out, "  and %d more: --dry-run -o json lists up to %d\n", more, maxDifferingListed)
	}
}
