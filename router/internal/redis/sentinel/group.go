package sentinel

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
)

// Router is how clients reach a router.
type Router struct {
	RedisAddr, SentinelAddr string
	// ReplicaAddr is the Redis port that calls itself a replica, or "".
	ReplicaAddr string
	// Namespace is that of its clients whose users have none.
	Namespace string
}

// runID has the 40 digits of Redis's.
func runID(addr string) string {
	sum := sha256.Sum256([]byte(addr))
	return hex.EncodeToString(sum[:20])
}

// group is the routers that can replace each other, in the order of their addresses.
type group []Router

func (g group) serves(redisAddr string) bool {
	return slices.ContainsFunc(g, func(r Router) bool { return r.RedisAddr == redisAddr })
}

// replicas includes the port of the master's own router, so that the last router serves all clients.
func (g group) replicas() (addrs []string) {
	for _, r := range g {
		if r.ReplicaAddr != "" {
			addrs = append(addrs, r.ReplicaAddr)
		}
	}
	return addrs
}

// without returns the routers that the other group lacks.
func (g group) without(other group) group {
	return slices.DeleteFunc(slices.Clone(g), func(r Router) bool { return slices.Contains(other, r) })
}

// preferred returns the Redis address for a namespace that needs a master, by rendezvous hashing.
// Routers of all releases must compute the same weights.
func (g group) preferred(namespace string) (addr string) {
	var highest uint64
	for _, r := range g {
		sum := sha256.Sum256([]byte(namespace + " " + r.RedisAddr))
		if weight := binary.BigEndian.Uint64(sum[:]); weight >= highest {
			highest, addr = weight, r.RedisAddr
		}
	}
	return addr
}

// others returns the routers with another Sentinel address than that of self.
func (g group) others(self Router) []Router {
	return slices.DeleteFunc(slices.Clone(g), func(r Router) bool { return r.SentinelAddr == self.SentinelAddr })
}
