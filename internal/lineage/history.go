package lineage

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
)

// To accept a store, it is enough to know whether the store runs on its current data directory. To delete another
// directory of that store, one must also know how that directory differs from the current directory (R66). An earlier
// state of the current directory holds no data of its own. A copy on which a store has run separately may hold writes
// that exist nowhere else.

// UnknownSequence replaces a boot's last database sequence number if that number is not known.
const UnknownSequence = math.MaxUint64

// maxRecent bounds how many boots a store's record lists, because every process receives that record. A copy of the
// data directory that is older than all listed boots cannot be compared with the current directory, and so is not
// deleted.
const maxRecent = 16

// Recent returns the newest boots of a data directory, at most maxRecent of them.
func Recent(boots []*metapb.BootMark) []*metapb.BootMark {
	return slices.Clone(boots[max(0, len(boots)-maxRecent):])
}

// Holds reports whether a store's current data directory provably includes the given state, which is a boot and a
// sequence number. The first argument is the placement driver's record of the store.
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

// HasRegistered reports whether the list includes the boot that the store has registered with the placement driver.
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
