package lineage

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
)

// This file helps to decide whether an old copy of a store's data directory may be deleted (R66). Knowing that the
// copy is old is not enough. If the copy is just an earlier state of the current directory, deleting it loses
// nothing. But if a store has run on the copy separately, the copy may hold writes that exist nowhere else.

// UnknownSequence means "not known" in BootMark.Sequence. That field normally says how far a store's writes got
// during one boot, as a sequence number of the engine.
const UnknownSequence = math.MaxUint64

// maxRecent bounds how many of a store's recent boots the placement driver lists in the store's metadata. The list is
// short, because every process receives that metadata.
//
// The list is the evidence that an old copy of the store's data directory is safe to delete. If a copy is older than
// all listed boots, there is no such evidence, and the copy is kept.
const maxRecent = 16

// Recent returns the newest boots of a data directory, at most maxRecent of them.
func Recent(boots []*metapb.BootMark) []*metapb.BootMark {
	return slices.Clone(boots[max(0, len(boots)-maxRecent):])
}

// Holds reports whether a store provably still has all its writes up to a given point. The BootMark names that point,
// for example boot 3 at engine sequence number 500. The Store is the placement driver's current record of the store.
func Holds(registered *metapb.Store, state *metapb.BootMark) bool {
	return isRegistered(registered, state) || slices.ContainsFunc(registered.Ancestors, func(a *metapb.BootMark) bool {
		return SameBoot(a, state) && a.Sequence != UnknownSequence && a.Sequence >= state.GetSequence()
	})
}

// SameBranch reports whether a data directory provably belongs to a store's current history. That is true of the
// store's current directory, and of any earlier state of it. It is false for a copy on which the store has run
// separately, because that copy may hold other writes.
//
// The arguments are the placement driver's record of the store, and the boots that ran on the directory in question.
func SameBranch(registered *metapb.Store, boots []*metapb.BootMark) bool {
	return HasRegistered(registered, boots) || (len(boots) > 0 && Holds(registered, boots[len(boots)-1]))
}

// HasRegistered reports whether the list "boots" contains a store's latest registered boot. The first argument is the
// placement driver's record of the store, which names that boot.
func HasRegistered(registered *metapb.Store, boots []*metapb.BootMark) bool {
	return slices.ContainsFunc(boots, func(b *metapb.BootMark) bool { return isRegistered(registered, b) })
}

// SameBoot reports whether a and b identify the same run of a store's process.
func SameBoot(a, b *metapb.BootMark) bool {
	return a.GetBoot() == b.GetBoot() && a.GetNonce() == b.GetNonce()
}

func isRegistered(s *metapb.Store, b *metapb.BootMark) bool {
	return SameBoot(&metapb.BootMark{Boot: s.Boot, Nonce: s.Nonce}, b)
}
