package access

import (
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// HasRedisCluster reports whether any namespace in the policy is set up for Redis Cluster clients.
func HasRedisCluster(record *pdpb.AccessPolicy) bool {
	return slices.ContainsFunc(record.GetNamespaces(), (*pdpb.Namespace).GetRedisCluster)
}

func describeRedisCluster(n *pdpb.Namespace) string {
	if !n.RedisCluster {
		return ""
	}
	return " redis_cluster=true"
}
