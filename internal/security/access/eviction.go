package access

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

var evictionNames = []string{
	pdpb.Eviction_EVICTION_UNSPECIFIED:  "noeviction",
	pdpb.Eviction_EVICTION_ALLKEYS_LRU:  "allkeys-lru",
	pdpb.Eviction_EVICTION_VOLATILE_LRU: "volatile-lru",
}

// EvictionName returns the name of an eviction policy, as Redis's setting maxmemory-policy spells it.
func EvictionName(e pdpb.Eviction) string {
	if e < 0 || int(e) >= len(evictionNames) {
		return e.String()
	}
	return evictionNames[e]
}

// ParseEviction is the inverse of EvictionName, and also takes "off".
func ParseEviction(name string) (pdpb.Eviction, error) {
	if name == "off" {
		return pdpb.Eviction_EVICTION_UNSPECIFIED, nil
	}
	if i := slices.Index(evictionNames, name); i >= 0 {
		return pdpb.Eviction(i), nil
	}
	return 0, errors.New("choose allkeys-lru, volatile-lru or off")
}

// Evicts reports whether a quota makes its namespace a cache that evicts keys. The quota may be nil.
func Evicts(q *pdpb.Quota) bool { return q.GetEviction() != pdpb.Eviction_EVICTION_UNSPECIFIED }

// HasCache reports whether any namespace is a cache.
func HasCache(record *pdpb.AccessPolicy) bool {
	return slices.ContainsFunc(record.GetNamespaces(), func(n *pdpb.Namespace) bool { return Evicts(n.Quota) })
}

// KeepEviction copies each namespace's eviction setting from the stored access policy into the new policy. Use it if
// the new policy comes from an older release, which does not know that setting.
//
// Eviction needs a limit on keys or bytes. So nothing is copied for a namespace whose new quota has no such limit.
func KeepEviction(next, stored *pdpb.AccessPolicy) {
	for _, n := range next.Namespaces {
		// If the new quota has lost its eviction setting, restore it from the stored policy.
		//
		// The two policies may share the record n, which other goroutines may be reading. That causes no data race:
		// the condition is true only if the quotas differ, and so never for a shared record.
		if old := Find(stored.Namespaces, n.Name).GetQuota(); Evicts(old) && !Evicts(n.Quota) && limitsData(n.Quota) {
			n.Quota.Eviction = old.Eviction
		}
	}
}

func limitsData(q *pdpb.Quota) bool { return q.GetStorageBytes() > 0 || q.GetKeys() > 0 }

func validateEviction(record *pdpb.AccessPolicy) error {
	if Evicts(record.Quota) || slices.ContainsFunc(record.Users, func(u *pdpb.User) bool { return Evicts(u.Quota) }) {
		return errors.New("only a namespace can evict keys: see miructl quota set --namespace")
	}
	for _, n := range record.Namespaces {
		switch policy := n.Quota.GetEviction(); {
		case !slices.Contains(evictionNames, EvictionName(policy)):
			return fmt.Errorf("namespace %s has the unknown eviction policy %d: upgrade the placement driver", n.Name, policy)
		case Evicts(n.Quota) && !limitsData(n.Quota):
			return fmt.Errorf("namespace %s can evict keys only at a limit: give it --storage or --keys, or --evict off", n.Name)
		}
	}
	return nil
}
