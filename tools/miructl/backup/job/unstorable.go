package job

import (
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// A backup's access policy may use options, such as eviction, that need a newer release or a higher feature level.
// The cluster would then refuse the whole policy, including its namespaces and users. dropUnstorable removes such
// options from the given policies, and returns a list of what it has removed.
func dropUnstorable(ctx context.Context, c *admin.Cluster, policies ...*pdpb.AccessPolicy) (dropped []backup.Change, err error) {
	for _, option := range []struct {
		isUsed func(*pdpb.AccessPolicy) bool
		needs  level.Level
		drop   func([]*pdpb.AccessPolicy) []backup.Change
	}{
		{access.HasKeyspaceEvents, level.Settings, dropKeyspaceEvents},
		{access.HasCache, level.Eviction, dropEviction},
		{access.HasRedisCluster, level.Repair, dropRedisCluster},
		{access.HasSpreading, level.Spread, dropSpreading},
	} {
		if !slices.ContainsFunc(policies, option.isUsed) {
			continue
		}
		lacks, err := c.LacksLevel(ctx, option.needs)
		if err != nil {
			return nil, err
		}
		if lacks {
			dropped = append(dropped, option.drop(policies)...)
		}
	}
	return dropped, nil
}

func dropKeyspaceEvents(policies []*pdpb.AccessPolicy) []backup.Change {
	for _, p := range policies {
		p.KeyspaceEvents = nil
		for _, n := range p.Namespaces {
			n.KeyspaceEvents = nil
		}
	}
	note := fmt.Sprintf("the cluster stores them from feature level %d on; until then, use the routers' --redis-notify-keyspace-events", level.Settings)
	return []backup.Change{{What: "keyspace events", Outcome: backup.NotApplied, Note: note}}
}

func dropRedisCluster(policies []*pdpb.AccessPolicy) []backup.Change {
	for _, p := range policies {
		for _, n := range p.Namespaces {
			n.RedisCluster = false
		}
	}
	note := fmt.Sprintf("the cluster stores it from feature level %d on; until then, the clients of Redis Cluster cannot connect", level.Repair)
	return []backup.Change{{What: "the Redis mode cluster", Outcome: backup.NotApplied, Note: note}}
}

// dropEviction turns eviction off in all namespaces of the given policies. Their quotas stay. The result has one
// entry per changed namespace, even if several policies contain that namespace.
func dropEviction(policies []*pdpb.AccessPolicy) (dropped []backup.Change) {
	note := fmt.Sprintf("the cluster evicts from feature level %d on; until then, the namespace refuses writes at its quota", level.Eviction)
	for _, p := range policies {
		for _, n := range p.Namespaces {
			if !access.Evicts(n.Quota) {
				continue
			}
			n.Quota.Eviction = pdpb.Eviction_EVICTION_UNSPECIFIED
			if change := (backup.Change{What: "eviction of namespace " + n.Name, Outcome: backup.NotApplied, Note: note}); !slices.Contains(dropped, change) {
				dropped = append(dropped, change)
			}
		}
	}
	return dropped
}
