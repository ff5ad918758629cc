package sentinel

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
)

// Router holds the addresses at which clients reach a router.
type Router struct {
	RedisAddr, SentinelAddr string
	// MasterAddr is the address of the router's master port, or "". That port calls itself a master only while
	// Sentinel names this router as the master.
	MasterAddr string
	// ReplicaAddr is the address of the Redis port that reports the role of a replica to clients, or "".
	ReplicaAddr string
	// Namespace is the router's default namespace, for clients whose user has no namespace.
	Namespace string
}

// runID derives an ID from an address. It has 40 hexadecimal digits, like a run ID of Redis.
func runID(addr string) string {
	sum := sha256.Sum256([]byte(addr))
	return hex.EncodeToString(sum[:20])
}

// group is the routers that can replace each other, in the order of their addresses.
type group []Router

func (g group) serves(redisAddr string) bool {
	return slices.ContainsFunc(g, func(r Router) bool { return r.RedisAddr == redisAddr })
}

// masterPort returns the address of the master port of the router at redisAddr. If that router has no master port, it
// returns redisAddr.
func (g group) masterPort(redisAddr string) string {
	for _, r := range g {
		if r.RedisAddr == redisAddr {
			return cmp.Or(r.MasterAddr, redisAddr)
		}
	}
	return redisAddr
}

// replicas returns the addresses that Sentinel lists as replicas. They include the replica port of the master's
// own router, so that a single remaining router serves all clients. They also include the master ports of the
// other routers: StackExchange.Redis must know a successor in advance, or it opens a second connection to each
// server, and later alternates between the two.
func (g group) replicas(n name, masterRedisAddr string) (addrs []string) {
	for _, r := range g {
		if n.usesMasterPort && r.MasterAddr != "" && r.RedisAddr != masterRedisAddr {
			addrs = append(addrs, r.MasterAddr)
		}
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

// preferred chooses a master for a namespace by rendezvous hashing, and returns that router's Redis address. Routers
// of all releases must compute the same weights.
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

// others returns the routers whose Sentinel address differs from that of the given router.
func (g group) others(self Router) []Router {
	return slices.DeleteFunc(slices.Clone(g), func(r Router) bool { return r.SentinelAddr == self.SentinelAddr })
}
