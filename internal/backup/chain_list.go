package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// A week of deltas has 130 pages of names in S3. A chain needs only the ends of its epochs: the first page has
// the bases and the oldest deltas, and a binary search finds the last page.

const (
	// firstStride is how far the search first looks ahead. It is about a day's deltas, and doubles.
	firstStride = 8192
	// maxProbes suffices for millions of deltas after the newest base.
	maxProbes = 32
	// maxSortedDelta is the last whose name sorts as its number does.
	maxSortedDelta = 999_999_999
)

// errListAll says that an end of an epoch has no readable delta.
var errListAll = errors.New("the term must be listed whole")

// epochFiles are the numbers of an epoch's deltas and bases, ascending.
type epochFiles struct {
	name          string
	deltas, bases []uint64
	// partial says that further deltas may follow.
	partial bool
}

func epochFilesOf(epoch string, names []string, partial bool) epochFiles {
	t := epochFiles{name: epoch, partial: partial}
	for _, name := range names {
		if n := numberIn(deltaManifest, name); n > 0 {
			t.deltas = append(t.deltas, n)
		} else if n := numberIn(baseDirectory, name); n > 0 {
			t.bases = append(t.bases, n)
		}
	}
	slices.Sort(t.deltas)
	slices.Sort(t.bases)
	return t
}

// listEpoch lists a whole epoch.
func listEpoch(ctx context.Context, at Location, epoch string) (epochFiles, error) {
	entries, err := at.Sub(epoch).List(ctx, func(name string) bool { return deltaManifest.MatchString(name) || baseDirectory.MatchString(name) })
	return epochFilesOf(epoch, slices.Collect(maps.Keys(entries)), false), err
}

// listEpochStart lists all bases and the first deltas.
func listEpochStart(ctx context.Context, at Location, epoch string) (epochFiles, error) {
	names, more, err := at.Sub(epoch).NamesAfter(ctx, "")
	t := epochFilesOf(epoch, names, more)
	if more && (len(t.deltas) == 0 || slices.Max(t.deltas) > maxSortedDelta) {
		return listEpoch(ctx, at, epoch)
	}
	return t, err
}

// listEpochFrom lists a page of the deltas from a number on.
func listEpochFrom(ctx context.Context, at Location, epoch string, first uint64) (epochFiles, error) {
	names, more, err := at.Sub(epoch).NamesAfter(ctx, fmt.Sprintf("delta-%09d", first))
	return epochFilesOf(epoch, names, more), err
}

// lastDeltas returns some deltas up to the epoch's last. They come from one listing that has reached the end,
// so neither a missing file nor a running backup process can mislead the search.
func (t epochFiles) lastDeltas(ctx context.Context, at Location) ([]uint64, error) {
	if !t.partial {
		return slices.Clone(t.deltas), nil
	}
	present, absent := slices.Max(slices.Concat(t.deltas, t.bases)), uint64(0)
	for i := range maxProbes {
		probe := max(present, (present+absent)/2)
		if absent == 0 {
			probe = min(present+firstStride<<i, maxSortedDelta)
		}
		switch page, err := listEpochFrom(ctx, at, t.name, probe); {
		case err != nil:
			return nil, err
		case len(page.deltas) == 0:
			absent = probe
		case page.partial:
			present = slices.Max(page.deltas)
		default:
			return page.deltas, nil
		}
	}
	return nil, errListAll
}

// upTo leaves out what follows a delta.
func (t epochFiles) upTo(last uint64) epochFiles {
	isLater := func(n uint64) bool { return n > last }
	t.deltas = slices.DeleteFunc(slices.Clone(t.deltas), isLater)
	t.bases = slices.DeleteFunc(slices.Clone(t.bases), isLater)
	return t
}
