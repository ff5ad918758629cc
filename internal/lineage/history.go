package lineage

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
)

// A witness only asks whether a directory is the current one. Before one is deleted, it also matters
// how it differs: an earlier state of the current directory holds nothing else, but one that has
// run on after the two were copied apart does (R66).

// UnknownSequence stands for the sequence number of a boot whose end is unknown.
const UnknownSequence = math.MaxUint64

// maxRecent bounds the boots in a store's record, which every process receives. A copy from before
// them cannot be placed, and is therefore kept.
const maxRecent = 16

// Recent returns the last of a directory's boots.
func Recent(boots []*metapb.BootMark) []*metapb.BootMark {
	return slices.Clone(boots[max(0, len(boots)-maxRecent):])
}

// Holds reports whether the directory that a store has registered is proven to include a state.
func Holds(registered *metapb.Store, state *metapb.BootMark) bool {
	return isRegistered(registered, state) || slices.ContainsFunc(registered.Ancestors, func(a *metapb.BootMark) bool {
		return SameBoot(a, state) && a.Sequence != UnknownSequence && a.Sequence >= state.GetSequence()
	})
}

// SameBranch reports whether a directory with these boots is proven to be the one that the store has
// registered, or an earlier state of it.
func SameBranch(registered *metapb.Store, boots []*metapb.BootMark) bool {
	return HasRegistered(registered, boots) || len(boots) > 0 && Holds(registered, boots[len(boots)-1])
}

// HasRegistered reports whether the boot that a store has registered is one of these.
func HasRegistered(registered *metapb.Store, boots []*metapb.BootMark) bool {
	return slices.ContainsFunc(boots, func(b *metapb.BootMark) bool { return isRegistered(registered, b) })
}

// SameBoot reports whether two marks are of one run of a process.
func SameBoot(a, b *metapb.BootMark) bool {
	return a.GetBoot() == b.GetBoot() && a.GetNonce() == b.GetNonce()
}

func isRegistered(s *metapb.Store, b *metapb.BootMark) bool {
	return SameBoot(&metapb.BootMark{Boot: s.Boot, Nonce: s.Nonce}, b)
}
