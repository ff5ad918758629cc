package cluster

import (
	"strings"

	"github.com/miruvor/miruvor/proto/metapb"
)

// The recorded reason for abandoning a split contains one of these phrases. Metrics group the reasons by phrase.
const (
	voidStoreGone = "is gone, and repair comes first"
	voidCopyLost  = "has no copy"
	voidDisk      = "has passed placement.disk-stop"
	voidMembers   = "the shard's members have changed"
	voidStalled   = "no progress for"
	voidFailover  = "a newer placement driver has instructed the shard"
)

var voidKinds = []struct{ kind, phrase string }{
	// voidCopyLost must be matched first. A reason with this phrase also quotes a store's error, which might contain
	// one of the other phrases.
	{"copy_lost", voidCopyLost},
	{"stalled", voidStalled},
	{"store_gone", voidStoreGone},
	{"disk", voidDisk},
	{"members", voidMembers},
	{"failover", voidFailover},
	{"recovery", recoveryComesFirst},
}

// VoidKind says in one word why a split was abandoned.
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

// VoidKinds lists all values that VoidKind can return.
func VoidKinds() []string {
	all := []string{"diverged", "other"}
	for _, k := range voidKinds {
		all = append(all, k.kind)
	}
	return all
}
