package importer

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// maxExamples is how many omitted keys with the same reason are kept in memory as examples.
const maxExamples = 3

// Omission counts the keys, or other items, that cannot be copied for the same reason.
type Omission struct {
	Kind  string `json:"kind"`
	Count int64  `json:"count"`
	// Examples has the names of a few such items, with backslash escapes. A long name is truncated.
	Examples []string `json:"examples"`
}

// Omissions counts the keys and other items that an import or export cannot copy, grouped by reason. It also writes a
// line with each item's reason and name to "list".
type Omissions struct {
	kinds []Omission
	list  *bufio.Writer // write errors are not checked until Finish flushes this writer
}

// NewOmissions returns an Omissions that writes a line "kind<TAB>name" to the given writer for each omitted item.
func NewOmissions(list io.Writer) Omissions {
	return Omissions{kinds: []Omission{}, list: bufio.NewWriter(list)}
}

// Add records one key or other item that is not copied. "kind" says why not.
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

// Finish flushes the list of omitted items, and returns the counts, sorted by Omission.Kind.
func (o *Omissions) Finish() ([]Omission, error) {
	if err := o.list.Flush(); err != nil {
		return nil, fmt.Errorf("write the list of omissions: %w", err)
	}
	slices.SortFunc(o.kinds, func(a, b Omission) int { return cmp.Compare(a.Kind, b.Kind) })
	return o.kinds, nil
}
