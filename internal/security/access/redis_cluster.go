package access

import (
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// HasRedisCluster reports whether a namespace of a record serves the clients of Redis Cluster.
func HasRedisCluster(record *pdpb.AccessPolicy) bool {
	return slices.ContainsFunc(record.GetNamespaces(), (*pdpb.Namespace).GetRedisCluster)
}

func describeRedisCluster(n *pdpb.Namespace) string {
	if !n.RedisCluster {
		return ""
	}
	return " redis_cluster=true"
}
