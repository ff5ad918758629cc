package load

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/proto/loadpb"
)

// A load report names at most maxKeyUsers of the users of each key, and as many of its connections.
const maxKeyUsers = 3

// mergeLoad adds up the load reports of several routers, sorts each list, and truncates the lists to the given number
// of rows. It modifies the reports. The first report must be this router's. The result keeps that report's Scope,
// which says what the caller may see.
func mergeLoad(parts []*loadpb.GetLoadResponse, limit int) *loadpb.GetLoadResponse {
	all := parts[0]
	for _, p := range parts[1:] {
		if all.Cluster != nil && p.Cluster != nil {
			addUsage(all.Cluster, p.Cluster)
		}
		all.Routers = append(all.Routers, p.Routers...)
		all.Shards = append(all.Shards, p.Shards...)
		all.Keys = append(all.Keys, p.Keys...)
		all.Users = append(all.Users, p.Users...)
		all.Namespaces = append(all.Namespaces, p.Namespaces...)
		all.Clients = append(all.Clients, p.Clients...)
		all.SlowRequests = append(all.SlowRequests, p.SlowRequests...)
	}
	all.Routers = busiest(all.Routers, len(all.Routers))
	all.Shards = busiest(combine(all.Shards, compareShards, addShard), limit)
	all.Users = busiest(combine(all.Users, compareUsers, addUsage), limit)
	for _, u := range all.Users {
		u.Tokens = busiest(combine(u.Tokens, compareTokens, addToken), limit)
	}
	all.Keys = busiest(combine(all.Keys, compareKeys, addKey), limit)
	for _, k := range all.Keys {
		k.Users = mainUsers(k.Users)
		k.Clients = busiest(k.Clients, maxKeyUsers)
	}
	all.Namespaces = busiest(combine(all.Namespaces, compareNamespaces, addNamespace), limit)
	all.Clients = busiest(all.Clients, limit)
	all.SlowRequests = top(all.SlowRequests, limit, (*loadpb.SlowRequest).GetAtMs)
	return all
}

// combine sorts the rows, and merges each series of rows that compare as equal into its first row.
func combine[T any](rows []T, compare func(a, b T) int, add func(to, from T)) (combined []T) {
	slices.SortStableFunc(rows, compare)
	for _, row := range rows {
		if last := len(combined) - 1; last >= 0 && compare(combined[last], row) == 0 {
			add(combined[last], row)
		} else {
			combined = append(combined, row)
		}
	}
	return combined
}

// top returns the rows with the highest scores. Rows with equal scores keep their order.
func top[T any, S cmp.Ordered](rows []T, limit int, score func(T) S) []T {
	slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(score(b), score(a)) })
	return rows[:min(limit, len(rows))]
}

func busiest[T interface{ GetTraffic() *loadpb.Traffic }](rows []T, limit int) []T {
	return top(rows, limit, func(row T) float64 { return row.GetTraffic().RequestUnits() })
}

func mainUsers(users []*loadpb.KeyUser) []*loadpb.KeyUser {
	users = combine(users, func(a, b *loadpb.KeyUser) int { return cmp.Compare(a.User, b.User) }, addKeyUser)
	return top(users, maxKeyUsers, (*loadpb.KeyUser).RequestUnits)
}

func compareShards(a, b *loadpb.ShardLoad) int { return cmp.Compare(a.Shard, b.Shard) }

func compareNamespaces(a, b *loadpb.NamespaceLoad) int { return cmp.Compare(a.Name, b.Name) }

func compareUsers(a, b *loadpb.Usage) int { return cmp.Compare(a.User, b.User) }

func compareTokens(a, b *loadpb.TokenLoad) int { return cmp.Compare(a.Name, b.Name) }

func compareKeys(a, b *loadpb.KeyLoad) int {
	return cmp.Or(
		cmp.Compare(a.Key.GetEtcd(), b.Key.GetEtcd()),
		bytes.Compare(a.Key.GetPrefix(), b.Key.GetPrefix()),
		cmp.Compare(a.Key.GetLength(), b.Key.GetLength()),
		cmp.Compare(a.Key.GetChecksum(), b.Key.GetChecksum()),
		cmp.Compare(kindOf(a.Key), kindOf(b.Key)),
	)
}

func kindOf(k *loadpb.Key) string {
	if k.GetIsPrefix() {
		return "prefix"
	}
	return "key"
}

func addNamespace(to, from *loadpb.NamespaceLoad) { to.Traffic = sumTraffic(to.Traffic, from.Traffic) }

func addShard(to, from *loadpb.ShardLoad) {
	to.Traffic = sumTraffic(to.Traffic, from.Traffic)
	to.LeaderStore = cmp.Or(to.LeaderStore, from.LeaderStore)
}

func addKey(to, from *loadpb.KeyLoad) {
	to.Traffic = sumTraffic(to.Traffic, from.Traffic)
	to.Shard = cmp.Or(to.Shard, from.Shard)
	to.Users = append(to.Users, from.Users...)
	to.Clients = append(to.Clients, from.Clients...)
}

func addKeyUser(to, from *loadpb.KeyUser) {
	to.RequestsPerSecond += from.RequestsPerSecond
	to.ExtraUnitsPerSecond += from.ExtraUnitsPerSecond
	to.TokenNames = append(to.TokenNames, from.TokenNames...)
	slices.Sort(to.TokenNames)
	to.TokenNames = slices.Compact(to.TokenNames)
}

func addToken(to, from *loadpb.TokenLoad) { to.Traffic = sumTraffic(to.Traffic, from.Traffic) }

// addUsage merges one router's usage figures into the total "to". It adds up the traffic. For the stored keys and
// bytes it takes the maximum, because each router's figures already cover the whole cluster.
func addUsage(to, from *loadpb.Usage) {
	to.Traffic = sumTraffic(to.Traffic, from.Traffic)
	to.Tokens = append(to.Tokens, from.Tokens...)
	to.Keys = max(to.Keys, from.Keys)
	to.StorageBytes = max(to.StorageBytes, from.StorageBytes)
	to.QuotaStorageBytes = max(to.QuotaStorageBytes, from.QuotaStorageBytes)
	to.Throttled = to.Throttled || from.Throttled
}

func sumTraffic(a, b *loadpb.Traffic) *loadpb.Traffic {
	return &loadpb.Traffic{
		ReadsPerSecond:      a.GetReadsPerSecond() + b.GetReadsPerSecond(),
		WritesPerSecond:     a.GetWritesPerSecond() + b.GetWritesPerSecond(),
		BytesPerSecond:      a.GetBytesPerSecond() + b.GetBytesPerSecond(),
		ExtraUnitsPerSecond: a.GetExtraUnitsPerSecond() + b.GetExtraUnitsPerSecond(),
	}
}

// mergeClients combines the routers' lists of connections, and keeps the "limit" connections with the most recent work.
// Bytes decide among those without samples. It modifies and returns parts[0].
func mergeClients(parts []*loadpb.ListClientsResponse, limit int) *loadpb.ListClientsResponse {
	all := parts[0]
	for _, p := range parts[1:] {
		all.Clients = append(all.Clients, p.Clients...)
		all.Total += p.Total
	}
	byBytes := top(all.Clients, len(all.Clients), func(c *loadpb.Client) uint64 { return c.ReceivedBytes + c.SentBytes })
	all.Clients = busiest(byBytes, limit)
	return all
}
