package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// sequence converts a record's version into its sequence number, which is the write's position in the shard's
// history. A version is that number plus an offset, which recoveries, cold starts and gates raise.
func (x *Checker) sequence(id ident.ShardID, version uint64) uint64 {
	// The top 16 bits hold the offset in a shard that was created at the first feature level.
	base := version &^ (1<<48 - 1)
	for b, first := range x.versionBases[id] {
		if b+first <= version {
			base = max(base, b)
		}
	}
	return version - base
}

// checkVersion checks that all replicas have the same version at the same applied index.
func (x *Checker) checkVersion(n *node, id ident.ShardID, h *history, s fsm.State) {
	x.noteVersionBase(id, s.VersionBase, s.Sequence)
	if s.Applied.Index == 0 {
		return
	}
	if was, ok := h.versions[s.Applied.Index]; ok && was != s.Version() {
		x.world.fail("shard %v diverges at index %d: store %v has version %d, another had %d", id, s.Applied.Index, n.id, s.Version(), was)
	}
	h.versions[s.Applied.Index] = s.Version()
}

func (x *Checker) noteVersionBase(id ident.ShardID, base, first uint64) {
	if x.versionBases[id] == nil {
		x.versionBases[id] = map[uint64]uint64{}
	}
	if known, ok := x.versionBases[id][base]; !ok || first < known {
		x.versionBases[id][base] = first
	}
}

// noteVersionBases precedes the check of a batch. If that has several cold starts, only its records show the offsets
// between the former and the final one.
func (x *Checker) noteVersionBases(p *progress, effects []effect, after fsm.State) {
	x.noteVersionBase(p.shard, after.VersionBase, p.sequence)
	for i := range effects {
		r, err := keys.ParseRecord([]byte(effects[i].value))
		if base := r.Version - p.sequence - uint64(i) - 1; err == nil && p.versionBase < base && base < after.VersionBase {
			x.noteVersionBase(p.shard, base, p.sequence)
		}
	}
	p.versionBase = after.VersionBase
}
