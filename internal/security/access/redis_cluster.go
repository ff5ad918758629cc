package access

import "github.com/miruvor/miruvor/proto/pdpb"

func describeRedisCluster(n *pdpb.Namespace) string {
	if !n.RedisCluster {
		return ""
	}
	return " redis_cluster=true"
}
