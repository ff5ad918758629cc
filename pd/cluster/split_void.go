package cluster

import (
	"strings"

	"github.com/miruvor/miruvor/proto/metapb"
)

// The reason of a void split is a sentence with one of these phrases, by which metrics group it.
const (
	voidStoreGone = "is gone, and repair comes first"
	voidCopyLost  = "has no copy"
	voidDisk      = "has passed placement.disk-stop"
	voidMembers   = "the shard's members have changed"
	voidStalled   = "no progress for"
	voidFailover  = "a newer placement driver has instructed the shard"
)

var voidKinds = []struct{ kind, phrase string }{
	{"copy_lost", voidCopyLost}, // first, because it quotes a store
	{"stalled", voidStalled},
	{"store_gone", voidStoreGone},
	{"disk", voidDisk},
	{"members", voidMembers},
	{"failover", voidFailover},
	{"recovery", recoveryComesFirst},
}

// VoidKind names the reason of a void split in one word.
func VoidKind(split *metapb.Split) string {
	if split.Diverged {
		return "diverged"
	}
	for _, k := range voidKinds {
		if strings.Contains(split.CancelReason, k.phrase) {
			return k.kind
		}
	}
	return "other"
}

// VoidKinds lists the results of VoidKind.
func VoidKinds() []string {
	all := []string{"diverged", "other"}
	for _, k := range voidKinds {
		all = append(all, k.kind)
	}
	return all
}
