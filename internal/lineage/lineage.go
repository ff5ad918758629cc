// Package lineage detects a store that runs on an old copy of its data directory (R1).
//
// An old copy lacks entries and votes that other replicas rely on, and the store cannot notice that by itself. So the
// placement driver and the other stores act as witnesses:
//
//  1. Each witness remembers the store's latest boot, and how much data the store had synced in that boot.
//  2. After a restart, the store sends its ancestors: a list of the earlier boots that ran on its directory.
//  3. A witness accepts the store only if the remembered boot is in this list.
//
// The package holds no state.
package lineage

import (
	"fmt"
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
)

// MaxAncestors bounds the list of earlier boots (ancestors) that a store keeps in its data directory.
//
// Other processes use the list to detect an old copy of the directory: such a copy lacks the last boot that they saw.
// If the store has restarted more than MaxAncestors times since that boot, they can check only that the boot number
// has grown.
const MaxAncestors = 256

// Remedy tells an administrator what to do about a store that was started on an old copy of its data directory.
const Remedy = "start the store on its current data directory; on this copy it is replaced once its shards are safe without it, " +
	"or rejoins with --copied-raft-log=discard (docs/operations/disasters.md)"

// KeepDirectory ends each message about a data directory on which no store can run. Such a message must never advise
// to empty the directory, because nothing proves that the cluster has its writes.
const KeepDirectory = "keep this data directory, which may hold the only copy of acknowledged writes: stop the store's service, " +
	"and save them with `miructl kept backup --data-dir DIR LOCATION`; a new store needs another directory (docs/operations/kept-copies.md)"

// Claim is what a running store reports about its current boot and the earlier boots of its data directory.
type Claim struct {
	Boot, Nonce uint64
	// Synced is the last sequence number that the engine has synced in this boot. It is left zero in messages that
	// may arrive out of order. The receiver could otherwise see the number decrease, and conclude that the store has
	// lost data.
	Synced uint64
	// Ancestors lists the store's earlier boots on this data directory, oldest first. Each entry holds the engine
	// sequence number of that boot's last surviving write. Stores of releases up to 0.4 send an empty list.
	Ancestors []*metapb.BootMark
	// Uncontested says that no witness has proof against this boot (R91). [Check] ignores it.
	Uncontested bool
}

// OldCopyError says that a store is running on an old copy of its data directory. The placement driver or another
// store remembers a boot or a synced write of this store, but the directory has no record of it.
type OldCopyError struct{ Detail *metapb.OldCopy }

func (e *OldCopyError) Error() string {
	return "its data directory is an old copy: " + e.Detail.GetCause()
}

// Check returns an *OldCopyError if a store is running on an old copy of its data directory. It compares two
// arguments:
//   - seen: the latest boot of the store that the caller knows of, or nil.
//   - c: what the store now reports about its boots.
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
		// If the store's list of earlier boots is empty or starts after seen.Boot, report no problem. Such a list
		// cannot show whether the data directory is an old copy.
		return ""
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

// Extend appends a boot to a data directory's list of earlier boots. It keeps only the newest MaxAncestors entries.
func Extend(ancestors []*metapb.BootMark, newest *metapb.BootMark) []*metapb.BootMark {
	all := append(slices.Clip(ancestors), newest)
	return all[max(0, len(all)-MaxAncestors):]
}

// WithoutSequences returns a copy of a store's list of earlier boots, with all engine sequence numbers set to
// "unknown".
//
// A store sends this copy if it knows that it has lost synced data. The real numbers would reveal the loss, and other
// processes would refuse the store (see Check). Hiding the loss is safe, because the store rejoins all its shards
// with new replica IDs (R39).
func WithoutSequences(ancestors []*metapb.BootMark) []*metapb.BootMark {
	all := make([]*metapb.BootMark, len(ancestors))
	for i, a := range ancestors {
		all[i] = &metapb.BootMark{Boot: a.Boot, Nonce: a.Nonce, Sequence: math.MaxUint64}
	}
	return all
}
