package sentinel

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
)

// Router is how clients reach a router.
type Router struct {
	RedisAddr, SentinelAddr string
	// Namespace is that of its clients whose users have none.
	Namespace string
}

// runID has the 40 digits of Redis's.
func runID(addr string) string {
	sum := sha256.Sum256([]byte(addr))
	return hex.EncodeToString(sum[:20])
}

// group is the routers that can replace each other, in the order of their addresses.
type group struct{ routers []Router }

// newGroup leaves out the routers with another default namespace, where the same client would
// find other keys.
func newGroup(self Router, serving []Router) *group {
	routers := slices.DeleteFunc(slices.Clone(serving), func(r Router) bool { return r.Namespace != self.Namespace })
	slices.SortFunc(routers, func(a, b Router) int {
		return cmp.Or(cmp.Compare(a.RedisAddr, b.RedisAddr), cmp.Compare(a.SentinelAddr, b.SentinelAddr))
	})
	return &group{slices.Compact(routers)} // routers behind a load balancer share their addresses
}

// master returns the Redis address for a namespace, or "" if no router serves. The loss of a router
// moves only its own namespaces. Routers of all releases must compute the same weights.
func (g *group) master(namespace string) (addr string) {
	var highest uint64
	for _, r := range g.routers {
		sum := sha256.Sum256([]byte(namespace + " " + r.RedisAddr))
		if weight := binary.BigEndian.Uint64(sum[:]); weight >= highest {
			highest, addr = weight, r.RedisAddr
		}
	}
	return addr
}

// others returns the routers with another Sentinel address than that of self.
func (g *group) others(self Router) []Router {
	return slices.DeleteFunc(slices.Clone(g.routers), func(r Router) bool { return r.SentinelAddr == self.SentinelAddr })
}
