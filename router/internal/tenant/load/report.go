package load

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// minMarks is how many times a key must have been sampled by chance before it is reported as hot. Without this minimum,
// an even load over many keys would make every sampled key look hot.
const minMarks = 3

// report returns the parts of this router's traffic statistics that the viewer may see. The lists in the result are
// not sorted.
func (s *Service) report(v guard.Viewer) *loadpb.GetLoadResponse {
	seen, self := s.config.Recorder.recent(s.config.Now(), v.SeesConnections()), s.responder()
	r := &loadpb.GetLoadResponse{
		Scope:        &loadpb.Scope{Cluster: v.SeesCluster(), AllKeys: v.SeesKey(nil, true), AllUsers: v.SeesAllUsers()},
		Keys:         seen.keyLoads(v),
		SlowRequests: s.config.Recorder.slow.list(v, self.Addr),
	}
	quotas := s.config.Guard.QuotaUsage()
	r.Users = seen.usages(v, quotas)
	if v.SeesConnections() {
		s.addClients(r, &seen)
	}
	if !v.SeesCluster() {
		return r
	}
	var total counts
	for _, c := range seen.logins {
		total = total.plus(c)
	}
	r.Cluster = usageOf("", seen.traffic(total), quotas[""])
	r.Routers = []*loadpb.RouterLoad{{
		Addr: self.Addr, Traffic: seen.traffic(total), Connections: uint32(s.config.Connections.count()), SampleInterval: seen.interval,
	}}
	for shard, c := range seen.shards {
		r.Shards = append(r.Shards, &loadpb.ShardLoad{Shard: uint64(shard), LeaderStore: s.leaderOf(shard), Traffic: seen.traffic(c)})
	}
	for n, c := range seen.namespaces {
		if v.SeesNamespace(n.Name) {
			r.Namespaces = append(r.Namespaces, &loadpb.NamespaceLoad{Name: n.Name, Traffic: seen.traffic(c)})
		}
	}
	return r
}

// addClients names the busiest connections of the router, and those of each of its busiest keys.
func (s *Service) addClients(r *loadpb.GetLoadResponse, seen *recent) {
	r.Clients = s.busiestClients(seen, byConnection(seen.visits, 0), maxRows)
	byKey := map[uint64][]visit{}
	for _, v := range seen.visits {
		byKey[v.key] = append(byKey[v.key], v)
	}
	for _, k := range busiest(r.Keys, maxRows) {
		name := nameFrom(k.Key)
		k.Clients = s.busiestClients(seen, byConnection(byKey[name.hash()], 0), maxKeyUsers)
	}
}

// closedName is the name of a row that sums up closed connections. No client can have it, because Redis allows no space in a name.
const closedName = "closed connections"

// source is an open connection, or else all closed ones of one host, protocol and login. A client that connects for each
// request would otherwise never stand out.
type source struct {
	open     *conn
	protocol string
	host     netip.Addr
	login    access.Login
}

func (s *Service) sourceOf(link *guard.Connection) source {
	if c := s.config.Connections.find(link); c != nil {
		return source{open: c}
	}
	return source{protocol: link.Protocol, host: link.Host, login: *cmp.Or(link.Login.Load(), &access.Login{})}
}

func (from source) describe(router string) *loadpb.Client {
	if from.open != nil {
		return shorten(from.open.describe(router))
	}
	return &loadpb.Client{
		Router: router, Protocol: from.protocol, Addr: from.host.String(), Name: closedName,
		User: cmp.Or(from.login.User, access.DefaultUser), TokenName: from.login.TokenName,
	}
}

func (s *Service) busiestClients(seen *recent, sums map[*guard.Connection]counts, limit int) (clients []*loadpb.Client) {
	traffic := map[source]counts{}
	for link, c := range sums {
		from := s.sourceOf(link)
		traffic[from] = traffic[from].plus(c)
	}
	for _, from := range top(slices.Collect(maps.Keys(traffic)), limit, func(from source) float64 { return traffic[from].requests() + traffic[from].extra }) {
		d := from.describe(*s.addr.Load())
		d.Traffic = seen.traffic(traffic[from])
		clients = append(clients, d)
	}
	return clients
}

func (s *Service) leaderOf(shard ident.ShardID) uint64 {
	if table := s.config.Routes.Table(); table != nil {
		if route := table.Shard(shard); route != nil {
			return uint64(route.Leader)
		}
	}
	return 0
}

func (s *recent) traffic(c counts) *loadpb.Traffic { return c.over(s.seconds) }

func (s *recent) keyLoads(v guard.Viewer) (loads []*loadpb.KeyLoad) {
	type sum struct {
		counts
		marks     uint64
		isCertain bool
		shard     ident.ShardID
		users     []*loadpb.KeyUser
	}
	sums := map[keyName]sum{}
	for i := range s.keys {
		e := &s.keys[i]
		if !v.SeesRequestsOf(e.login.User) || !e.name.isSeenBy(v) {
			continue
		}
		k := sums[e.name]
		k.counts = k.counts.plus(e.counts)
		k.marks += e.marks
		k.isCertain = k.isCertain || e.isCertain
		if !e.name.spansShards() {
			k.shard = cmp.Or(e.shard, k.shard)
		}
		if v.SeesUser(e.login.User) {
			user := &loadpb.KeyUser{User: e.login.User, RequestsPerSecond: e.requests() / s.seconds, ExtraUnitsPerSecond: e.extra / s.seconds}
			if e.login.TokenName != "" {
				user.TokenNames = []string{e.login.TokenName}
			}
			k.users = append(k.users, user)
		}
		sums[e.name] = k
	}
	for name, k := range sums {
		if k.isCertain || k.marks >= minMarks {
			loads = append(loads, &loadpb.KeyLoad{Key: name.proto(), Shard: uint64(k.shard), Traffic: s.traffic(k.counts), Users: k.users})
		}
	}
	return loads
}

// usages returns one row for each user who has recent traffic or a quota, unless v may not see the user.
func (s *recent) usages(v guard.Viewer, quotas map[string]guard.QuotaUsage) (usages []*loadpb.Usage) {
	for login, c := range s.logins {
		u := usageOf(login.User, s.traffic(c), quotas[login.User])
		if login.TokenName != "" {
			u.Tokens = []*loadpb.TokenLoad{{Name: login.TokenName, Traffic: s.traffic(c)}}
		}
		usages = append(usages, u)
	}
	for user, quota := range quotas {
		usages = append(usages, usageOf(user, &loadpb.Traffic{}, quota))
	}
	usages = slices.DeleteFunc(usages, func(u *loadpb.Usage) bool { return u.User == "" || !v.SeesUser(u.User) })
	return combine(usages, compareUsers, addUsage)
}

func usageOf(user string, t *loadpb.Traffic, q guard.QuotaUsage) *loadpb.Usage {
	return &loadpb.Usage{
		User: user, Traffic: t, Keys: q.Keys, Throttled: q.Throttled,
		QuotaRequestsPerSecond: q.MaxRequestsPerSecond, QuotaBytesPerSecond: q.MaxBytesPerSecond, QuotaKeys: q.MaxKeys,
		StorageBytes: q.StorageBytes, QuotaStorageBytes: q.MaxStorageBytes,
	}
}
