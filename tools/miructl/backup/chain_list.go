package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Listing a week of deltas takes 130 requests in S3. To read a chain, it is enough to list both ends of each epoch.
// The first page of names has the bases and the oldest deltas, and a binary search finds the last page.

const (
	// firstStride is how many deltas the search for the last page of a listing skips at first: about a day's deltas.
	// The stride doubles with each probe.
	firstStride = 8192
	// maxProbes bounds the requests of the search for the last page of a listing. It suffices for millions of deltas
	// after the newest base.
	maxProbes = 32
	// maxSortedDelta is the highest number that fits the nine digits of a file name. Higher numbers do not sort by
	// name.
	maxSortedDelta = 999_999_999
)

// errListAll says that a partial listing has found no readable delta, so the caller must list the whole epoch.
var errListAll = errors.New("the epoch must be listed whole")

// epochFiles has the numbers of the deltas and bases in one epoch's directory, in ascending order.
type epochFiles struct {
	name          string
	deltas, bases []uint64
	// partial says that the listing has stopped early, so the epoch may have further deltas.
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

// listEpoch lists all deltas and bases of an epoch.
func listEpoch(ctx context.Context, at Location, epoch string) (epochFiles, error) {
	entries, err := at.Sub(epoch).List(ctx, func(name string) bool { return deltaManifest.MatchString(name) || baseDirectory.MatchString(name) })
	return epochFilesOf(epoch, slices.Collect(maps.Keys(entries)), false), err
}

// listEpochStart lists the first page of an epoch, which has all its bases and its oldest deltas.
func listEpochStart(ctx context.Context, at Location, epoch string) (epochFiles, error) {
	names, more, err := at.Sub(epoch).NamesAfter(ctx, "")
	t := epochFilesOf(epoch, names, more)
	if more && (len(t.deltas) == 0 || slices.Max(t.deltas) > maxSortedDelta) {
		return listEpoch(ctx, at, epoch)
	}
	return t, err
}

// listEpochFrom lists one page of the deltas in an epoch's directory, beginning with the given delta number.
func listEpochFrom(ctx context.Context, at Location, epoch string, first uint64) (epochFiles, error) {
	names, more, err := at.Sub(epoch).NamesAfter(ctx, fmt.Sprintf("delta-%09d", first))
	return epochFilesOf(epoch, names, more), err
}

// lastDeltas returns the numbers of the epoch's newest deltas. They come from a single listing that has reached the
// end, so neither a missing file nor a running backup process can mislead the search.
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

// upTo returns a copy without the deltas and bases whose numbers are above the given number.
func (t epochFiles) upTo(last uint64) epochFiles {
	isLater := func(n uint64) bool { return n > last }
	t.deltas = slices.DeleteFunc(slices.Clone(t.deltas), isLater)
	t.bases = slices.DeleteFunc(slices.Clone(t.bases), isLater)
	return t
}
