package backup

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Excluded has the sorted names of the namespaces whose keys a backup leaves out. It keeps their libraries of functions,
// because an application can fill its cache again, but expects its code to be there (X55).
//
// Keys are left out by prefix. A namespace has one of two prefixes, depending on whether it is spread over all
// shards. The backup skips both, so it need not ask the placement driver which one applies.
type Excluded []string

// With returns a sorted copy that also contains the given name.
func (e Excluded) With(name string) Excluded {
	return slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(e), name))))
}

// check verifies that each name from a manifest is a valid name of a namespace.
func (e Excluded) check() error {
	for _, name := range e {
		if err := keyspace.CheckName(name); err != nil {
			return err
		}
	}
	return nil
}

// has reports whether a key is left out.
func (e Excluded) has(key []byte) bool { return e.covers(key) && !functionkey.Is(key) }

// covers reports whether a key belongs to an excluded namespace.
func (e Excluded) covers(key []byte) bool {
	if len(e) == 0 {
		return false
	}
	n, _, _ := keyspace.NamespaceOf(key)
	return slices.Contains(e, n.Name)
}

// layouts returns both layouts of each excluded namespace, in key order.
func (e Excluded) layouts() (all []keyspace.Namespace) {
	for _, name := range e {
		all = append(all, keyspace.Namespace{Name: name}, keyspace.Namespace{Name: name, Spread: true})
	}
	slices.SortFunc(all, func(a, b keyspace.Namespace) int { return bytes.Compare(a.Prefix(), b.Prefix()) })
	return all
}

// otherRanges returns the ranges of the keys that are not left out, in key order.
func (e Excluded) otherRanges() (ranges []keyspace.Range) {
	var start []byte
	for _, n := range e.layouts() {
		ranges = append(ranges, keyspace.Range{Start: start, End: n.Prefix()}, onlyLibraries(n))
		start = kvpb.PrefixEnd(n.Prefix())
	}
	return append(ranges, keyspace.Range{Start: start})
}

func onlyLibraries(n keyspace.Namespace) keyspace.Range {
	key := functionkey.Of(n)
	return keyspace.Range{Start: key, End: slices.Concat(key, []byte{0})}
}

// leavesOut reports whether the delta ignores a change of a key.
func (c *deltaCreation) leavesOut(key []byte) bool {
	if c.beginsEpoch {
		return c.options.Excluded.covers(key) // restateLibraries has the record of the libraries.
	}
	return c.options.Excluded.has(key)
}

// restateLibraries puts the libraries of the excluded namespaces, or their deletions, into the first delta of an epoch,
// whether they have changed or not. Releases up to 1.0.0-rc.3 leave them out, and one may have written the base or the
// previous epoch. So their chain goes on, and a standby gets the libraries without a reload.
func (c *deltaCreation) restateLibraries(ctx context.Context) error {
	if !c.beginsEpoch {
		return nil
	}
	for _, n := range c.options.Excluded.layouts() {
		only := onlyLibraries(n)
		state := &kvpb.Record{Key: only.Start, Deleted: true}
		for record, err := range c.from.Scan(ctx, client.Range{Start: only.Start, End: only.End, Cut: c.cut.Token}) {
			if err != nil {
				return fmt.Errorf("read the libraries of namespace %s: %w", n.Name, err)
			}
			state = recordOfString(record)
		}
		c.keep(state)
		if err := c.writeBatchIfFull(ctx); err != nil {
			return err
		}
	}
	return nil
}
