package importer

import (
	"bufio"
	"fmt"
	"io"
	"slices"

	"github.com/miruvor/miruvor/internal/bulk/kvtext"
)

// maxExamples is how many names of each kind are kept in memory.
const maxExamples = 3

// Omission counts the things of one kind that cannot be carried.
type Omission struct {
	Kind     string   `json:"kind"`
	Count    int64    `json:"count"`
	Examples []string `json:"examples"` // escaped, and cut if they are long
}

// omissions counts by kind, and writes every name to a list.
type omissions struct {
	kinds []Omission
	list  *bufio.Writer // reports its first error when it is flushed
}

func newOmissions(list io.Writer) omissions {
	return omissions{kinds: []Omission{}, list: bufio.NewWriter(list)}
}

func (o *omissions) add(kind, name string) {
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
