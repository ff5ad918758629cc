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
