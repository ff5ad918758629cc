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
	// MasterAddr is the address of the router's extra Redis port for Sentinel clients, or "". The port reports the
	// role "master" only while Sentinel names this router as the master.
	MasterAddr string
	// ReplicaAddr is the address of an extra Redis port on which the router poses as a Redis replica. It is "" if the
	// router has no such port.
	ReplicaAddr string
	// Namespace is the router's default namespace, for clients whose user has no namespace.
	Namespace string
}

// runID derives an ID from an address. It has 40 hexadecimal digits, like a run ID of Redis.
func runID(addr string) string {
	sum := sha256.Sum256([]byte(addr))
	return hex.EncodeToString(sum[:20])
}

// group lists the routers that can replace each other as Sentinel's master, sorted by address.
type group []Router

func (g group) serves(redisAddr string) bool {
	return slices.ContainsFunc(g, func(r Router) bool { return r.RedisAddr == redisAddr })
}

// A router can have an extra Redis port for Sentinel's clients, called the master port (--sentinel-master-addr).
// masterPort returns that port's address, given the router's normal Redis address. If the router has no master port,
// the result is redisAddr itself.
func (g group) masterPort(redisAddr string) string {
	for _, r := range g {
		if r.RedisAddr == redisAddr {
			return cmp.Or(r.MasterAddr, redisAddr)
		}
	}
	return redisAddr
}

// replicas returns the addresses that Sentinel lists as replicas. Each router can have two extra Redis ports that
// pose as replicas:
//   - ReplicaAddr is listed even for the master, so that a lone router still offers a replica.
//   - MasterAddr is listed for every router but the master, if n.usesMasterPort is set. Clients thus know the next
//     master's address before a failover. The library StackExchange.Redis needs that, or it opens a second connection
//     to each server and alternates between the two.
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

func (g group) without(other group) group {
	return slices.DeleteFunc(slices.Clone(g), func(r Router) bool { return slices.Contains(other, r) })
}

// preferred chooses a master for a namespace by rendezvous hashing, and returns that router's Redis address. Do not
// change the hash, because routers of different releases must choose the same master.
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

func (g group) others(self Router) []Router {
	return slices.DeleteFunc(slices.Clone(g), func(r Router) bool { return r.SentinelAddr == self.SentinelAddr })
}
