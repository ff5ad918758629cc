package lineage

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
)

// A witness (see the package comment) only asks whether a data directory is the store's current one. Before a
// directory is deleted, it also matters how the two differ (R66). An earlier state of the current directory
// holds no data of its own. A copy on which a store has run separately may hold writes that exist nowhere else.

// UnknownSequence stands for the sequence number of a boot whose end is unknown.
const UnknownSequence = math.MaxUint64

// maxRecent bounds the boots in a store's record, which every process receives. A copy that is older than all of
// them cannot be compared with the current directory, so it is not deleted.
const maxRecent = 16

// Recent returns the last of a directory's boots.
func Recent(boots []*metapb.BootMark) []*metapb.BootMark {
	return slices.Clone(boots[max(0, len(boots)-maxRecent):])
}

// Holds reports whether a store's current directory is proven to include a state, which is a boot and a sequence
// number. registered is the placement driver's record of the store.
func Holds(registered *metapb.Store, state *metapb.BootMark) bool {
	return isRegistered(registered, state) || slices.ContainsFunc(registered.Ancestors, func(a *metapb.BootMark) bool {
		return SameBoot(a, state) && a.Sequence != UnknownSequence && a.Sequence >= state.GetSequence()
	})
}

// SameBranch reports whether a data directory, given by the list of its boots, is provably the store's registered
// directory or an earlier state of that directory.
func SameBranch(registered *metapb.Store, boots []*metapb.BootMark) bool {
	return HasRegistered(registered, boots) || len(boots) > 0 && Holds(registered, boots[len(boots)-1])
}

// HasRegistered reports whether boots includes the boot that the store has registered with the placement driver.
func HasRegistered(registered *metapb.Store, boots []*metapb.BootMark) bool {
	return slices.ContainsFunc(boots, func(b *metapb.BootMark) bool { return isRegistered(registered, b) })
}

// SameBoot reports whether two marks identify the same run of a store's process.
func SameBoot(a, b *metapb.BootMark) bool {
	return a.GetBoot() == b.GetBoot() && a.GetNonce() == b.GetNonce()
}

func isRegistered(s *metapb.Store, b *metapb.BootMark) bool {
	return SameBoot(&metapb.BootMark{Boot: s.Boot, Nonce: s.Nonce}, b)
}
