package adminview

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Promise says which syncs an acknowledged write can rely on now.
type Promise struct {
	// Durability is the mode that all stores have confirmed.
	Durability metapb.DurabilityMode `json:"durability"`
	// MajoritySync says that a majority syncs each write before it is acknowledged, in all shards.
	MajoritySync bool `json:"majority_sync"`
	// Meaning is the promise in words, or what it still lacks.
	Meaning string `json:"durability_meaning"`
}

// PromiseOf derives the promise from the placement driver's status response.
func PromiseOf(a *pdpb.ClusterStatusResponse) Promise {
	p := Promise{Durability: a.GetSettings().GetDurability().Mode()}
	switch {
	case p.Durability == metapb.DurabilityFast:
		p.Meaning = "a power failure can lose the last writes"
	case p.Durability == metapb.DurabilityDisk, a.MajoritySync: // a driver of 1.0.0-rc.4 does not set the field
		p.MajoritySync, p.Meaning = true, "a majority syncs each write"
	case a.ShardsTotal == 0:
		p.Meaning = "no shards yet"
	case level.Of(a.Level.GetLevel()) < level.MajoritySync:
		p.Meaning = fmt.Sprintf("only leaders sync until feature level %d", level.MajoritySync)
	default:
		p.Meaning = plural.Of(a.ShardsWithoutMajoritySync, "shard") + " yet to confirm majority syncs"
	}
	return p
}
