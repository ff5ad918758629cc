package importer

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// maxExamples is how many names of each kind are kept in memory.
const maxExamples = 3

// Omission counts the keys, or other items, that cannot be copied for the same reason.
type Omission struct {
	Kind     string   `json:"kind"`
	Count    int64    `json:"count"`
	Examples []string `json:"examples"` // escaped, and cut if they are long
}

// Omissions counts what cannot be copied by its kind, and writes every name to a list.
type Omissions struct {
	kinds []Omission
	list  *bufio.Writer // reports its first error when it is flushed
}

// NewOmissions writes lines of the form "kind<TAB>name" to list.
func NewOmissions(list io.Writer) Omissions {
	return Omissions{kinds: []Omission{}, list: bufio.NewWriter(list)}
}

// Add notes one thing that is left out.
func (o *Omissions) Add(kind, name string) {
	name = kvtext.Escape([]byte(name))
	fmt.Fprintf(o.list, "%s\t%s\n", kind, name)
	i := slices.IndexFunc(o.kinds, func(k Omission) bool { return k.Kind == kind })
	if i < 0 {
		i = len(o.kinds)
		o.kinds = append(o.kinds, Omission{Kind: kind})
	}
	k := &o.kinds[i]
	k.Count++
	if len(k.Examples) == maxExamples {
		return
	}
	if short := fmt.Sprintf("%.40s", name); short != name {
		name = short + "..."
	}
	k.Examples = append(k.Examples, name)
}

// Finish completes the list, and returns the counts in the order of their kinds.
func (o *Omissions) Finish() ([]Omission, error) {
	if err := o.list.Flush(); err != nil {
		return nil, fmt.Errorf("write the list of omissions: %w", err)
	}
	slices.SortFunc(o.kinds, func(a, b Omission) int { return cmp.Compare(a.Kind, b.Kind) })
	return o.kinds, nil
}
