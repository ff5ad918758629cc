package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// This file finds the backups in a directory without listing all its files. After a week of incremental backups, a
// complete listing would take 130 S3 requests.
//
// The first page of the listing has the full backups and the oldest incremental backups. The newest incremental
// backups are on the last page, which a binary search finds.

const (
	// firstStride is the first step size in the search for the highest-numbered incremental backup in a directory. It
	// is about the number of such backups in a day. The search doubles its step until it overshoots, and then
	// bisects.
	firstStride = 8192
	// maxProbes limits the list requests in the binary search for a directory's newest incremental backup. The search
	// starts at the newest full backup. The limit is enough even if millions of incremental backups follow.
	maxProbes = 32
	// maxSortedDelta is the highest backup number that fits the nine digits in a file name. Above it, the
	// alphabetical order of the names no longer matches the order of the numbers.
	maxSortedDelta = 999_999_999
)

// To save requests, a reader first lists only a few of a directory's files. errListAll says that these files include
// no readable incremental backup. The caller must then list the whole directory.
var errListAll = errors.New("the epoch must be listed whole")

// epochFiles describes an epoch. "deltas" has the numbers of the incremental backups there, and "bases" those of the
// full backups, both in ascending order.
type epochFiles struct {
	name          string
	deltas, bases []uint64
	// implied is the highest number of a delta whose manifest must have been written, to judge by the other files.
	implied uint64
	// partial says that the listing has stopped early, so the directory may hold further incremental backups.
	partial bool
}

func epochFilesOf(epoch string, names []string, partial bool) epochFiles {
	t := epochFiles{name: epoch, partial: partial}
	var begun uint64
	for _, name := range names {
		begun = max(begun, numberIn(anyDeltaFile, name))
		if n := numberIn(deltaManifest, name); n > 0 {
			t.deltas = append(t.deltas, n)
		} else if n := numberIn(baseDirectory, name); n > 0 {
			t.bases, t.implied = append(t.bases, n), max(t.implied, n)
		}
	}
	if len(t.deltas) > 0 { // Otherwise the delta before may be in another epoch.
		t.implied = max(t.implied, begun-1)
	}
	slices.Sort(t.deltas)
	slices.Sort(t.bases)
	return t
}

// withImplied returns the numbers of the listed deltas, and that of a later one whose manifest is not listed.
func (t epochFiles) withImplied() []uint64 {
	deltas := slices.Clone(t.deltas)
	if t.implied > 0 && (len(deltas) == 0 || t.implied > slices.Max(deltas)) {
		deltas = append(deltas, t.implied)
	}
	return deltas
}

// listEpoch lists all incremental and full backups in an epoch.
func listEpoch(ctx context.Context, at Location, epoch string) (epochFiles, error) {
	entries, err := at.Sub(epoch).List(ctx, func(name string) bool { return anyDeltaFile.MatchString(name) || baseDirectory.MatchString(name) })
	return epochFilesOf(epoch, slices.Collect(maps.Keys(entries)), false), err
}

// listEpochStart lists the full backups and the oldest incremental backups in an epoch. It normally reads only the
// first page of names, because the full backups, "base-*", sort before the incremental ones, "delta-*". If that page is
// not enough, it lists the whole directory.
func listEpochStart(ctx context.Context, at Location, epoch string) (epochFiles, error) {
	names, more, err := at.Sub(epoch).NamesAfter(ctx, "")
	t := epochFilesOf(epoch, names, more)
	if more && (len(t.deltas) == 0 || slices.Max(t.deltas) > maxSortedDelta) {
		return listEpoch(ctx, at, epoch)
	}
	return t, err
}

// listEpochFrom lists one page of the incremental backups in an epoch. The page begins at the given backup number.
func listEpochFrom(ctx context.Context, at Location, epoch string, first uint64) (epochFiles, error) {
	names, more, err := at.Sub(epoch).NamesAfter(ctx, fmt.Sprintf("delta-%09d", first))
	return epochFilesOf(epoch, names, more), err
}

// lastDeltas returns the numbers of the newest deltas in the directory, without listing all files. It does a binary
// search for the last page of the listing, and returns the numbers on that page. This finds the newest delta even if
// some numbers are missing, or files are added during the search.
func (t epochFiles) lastDeltas(ctx context.Context, at Location) ([]uint64, error) {
	if !t.partial {
		return t.withImplied(), nil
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
			page.implied = max(page.implied, t.implied)
			return page.withImplied(), nil
		}
	}
	return nil, errListAll
}

// upTo returns a copy without the incremental and full backups whose numbers are above the given number.
func (t epochFiles) upTo(last uint64) epochFiles {
	isLater := func(n uint64) bool { return n > last }
	t.deltas = slices.DeleteFunc(slices.Clone(t.deltas), isLater)
	t.bases = slices.DeleteFunc(slices.Clone(t.bases), isLater)
	return t
}
