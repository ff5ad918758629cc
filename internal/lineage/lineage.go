// Package lineage tells the current data directory of a store from an old copy of it (R1).
//
// An old copy has forgotten entries and votes that other replicas rely on, and cannot notice that by
// itself. So the placement driver and the other stores act as witnesses. Each remembers the last
// boot that it has accepted from the store, and how much of its database that boot had synced. A
// later boot lists its ancestors, and a witness accepts it only if the remembered boot is among them.
//
// The package holds no state.
package lineage

import (
	"fmt"
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
)

// MaxAncestors bounds the earlier boots that a data directory remembers. A witness (the placement driver or another
// store) that has missed more restarts than this can compare only the boot numbers.
const MaxAncestors = 256

// Remedy tells an administrator what to do about a store that was started on an old copy of its data directory.
const Remedy = "start the store on its current data directory; on this copy it is replaced once its shards are safe without it, " +
	"or rejoins with --copied-raft-log=discard (docs/operations/disasters.md)"

// Claim is what a running store reports about its current boot and the earlier boots of its data directory.
type Claim struct {
	Boot, Nonce uint64
	// Synced is the last database sequence number that this boot has synced. It is left zero in any message that
	// could arrive after a later report of the same process.
	Synced uint64
	// Ancestors lists the earlier boots of the data directory, oldest first. Each entry has the sequence number that
	// the database had when the following boot opened it. Stores of releases up to 0.4 send an empty list.
	Ancestors []*metapb.BootMark
}

// OldCopyError says that a store runs on an old copy of its data directory: the directory lacks a state that the
// placement driver or another store has seen.
type OldCopyError struct{ Detail *metapb.OldCopy }

func (e *OldCopyError) Error() string {
	return "its data directory is an old copy: " + e.Detail.GetCause()
}

// Check returns an *OldCopyError if what a store reports about itself contradicts the argument seen. That argument is
// the last boot of the store that the caller knows, or nil if the caller knows none.
func Check(seen *metapb.BootMark, c Claim) error {
	cause := contradiction(seen, c)
	if cause == "" {
		return nil
	}
	return &OldCopyError{&metapb.OldCopy{SeenBoot: seen.Boot, Cause: cause}}
}

func contradiction(seen *metapb.BootMark, c Claim) string {
	switch {
	case seen == nil:
		return ""
	case c.Boot < seen.Boot:
		return fmt.Sprintf("it starts as boot %d, but boot %d has been seen", c.Boot, seen.Boot)
	case c.Boot > seen.Boot:
		return missingAncestor(seen, c.Ancestors)
	case c.Nonce != seen.Nonce:
		return fmt.Sprintf("another process has run as boot %d since it was copied", c.Boot)
	case c.Synced != 0 && c.Synced < seen.Sequence:
		return fmt.Sprintf("the running boot %d has gone back from sequence number %d to %d", c.Boot, seen.Sequence, c.Synced)
	}
	return ""
}

func missingAncestor(seen *metapb.BootMark, ancestors []*metapb.BootMark) string {
	if len(ancestors) == 0 || seen.Boot < ancestors[0].Boot {
		return "" // the last known boot is older than all ancestors that the store lists
	}
	i := slices.IndexFunc(ancestors, func(a *metapb.BootMark) bool { return a.Boot == seen.Boot && a.Nonce == seen.Nonce })
	switch {
	case i < 0:
		return fmt.Sprintf("it was copied before boot %d, which ran on another directory", seen.Boot)
	case ancestors[i].Sequence < seen.Sequence:
		return fmt.Sprintf("it has boot %d up to sequence number %d, but that boot has synced %d", seen.Boot, ancestors[i].Sequence, seen.Sequence)
	}
	return ""
}

// Extend appends a boot to the ancestors, and drops the oldest ones if there are more than MaxAncestors.
func Extend(ancestors []*metapb.BootMark, newest *metapb.BootMark) []*metapb.BootMark {
	all := append(slices.Clip(ancestors), newest)
	return all[max(0, len(all)-MaxAncestors):]
}

// WithoutSequences returns a copy of the given boots in which each sequence number is the maximum, so that Check
// objects to none of these numbers. A store calls it after noticing by itself that it has lost synced data. That is
// safe, because the store then gives up all its replica IDs (R39).
func WithoutSequences(ancestors []*metapb.BootMark) []*metapb.BootMark {
	all := make([]*metapb.BootMark, len(ancestors))
	for i, a := range ancestors {
		all[i] = &metapb.BootMark{Boot: a.Boot, Nonce: a.Nonce, Sequence: math.MaxUint64}
	}
	return all
}
