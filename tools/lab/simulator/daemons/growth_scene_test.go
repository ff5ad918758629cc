package daemons

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A tenant is a namespace, by its name.
type tenant string

const (
	// The calls of the table are made in these.
	spreadTenant   tenant = "spread"
	oneShardTenant tenant = "one-shard"
	rootTenant     tenant = "root"
	// These only listen.
	spreadNeighbour   tenant = "spread-neighbour"
	oneShardNeighbour tenant = "one-shard-neighbour"
)

// scene is a cluster with tenants, whose network is tapped. The calls go to its first router.
type scene struct {
	*cluster
	wire   *wiretap
	admin  *pdclient.Client
	tokens map[tenant]string

	toRouter, toDriver, toEtcd *grpc.ClientConn
	http                       *http.Client
	serial                     int // the value of $new
}

// startScene returns once the cluster is at rest. Without latency, virtual time does not pass during most calls, so
// no periodic work is counted with them.
func startScene(t *testing.T, l layout, quotas int) *scene {
	time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
	t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
	site := NewSite(io.Discard)
	site.network.latency = 0
	s := &scene{wire: tapNetwork(t, site), tokens: map[tenant]string{}, serial: 1000}
	s.cluster = startCluster(t, site, l)
	s.toRouter, s.toDriver = s.dialGRPC(s.router), s.dialGRPC(s.driver)
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return site.Dial()(ctx, addr) }
	s.http = &http.Client{Transport: &http.Transport{DialContext: dial, DisableCompression: true}}
	t.Cleanup(s.http.CloseIdleConnections)
	var err error
	s.admin, err = pdclient.Open([]string{s.driver.Addr()}, pdclient.Options{Dial: site.Dial()})
	s.must(err)
	t.Cleanup(func() { s.admin.Close() })
	s.createTenants(quotas)
	s.createEtcd()
	s.awaitRest()
	return s
}

func (s *scene) dialGRPC(m *machine) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+m.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()), s.site.Dial().Option())
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	return conn
}

// createTenants creates the tenants with clients, and further namespaces with quotas. Every second of those is a cache.
func (s *scene) createTenants(quotas int) {
	ample := func() *pdpb.Quota { return &pdpb.Quota{StorageBytes: 1 << 40, RequestsPerSecond: 1 << 30} }
	_, err := s.admin.EditAccess(s.t.Context(), func(p *pdpb.AccessPolicy) error {
		for _, name := range []tenant{spreadTenant, oneShardTenant, spreadNeighbour, oneShardNeighbour} {
			n := &pdpb.Namespace{Name: string(name), Id: uint64(len(p.Namespaces) + 1), Spread: name == spreadTenant || name == spreadNeighbour}
			if name == spreadTenant {
				n.Quota = ample()
			}
			token, secret := access.NewToken("first")
			s.tokens[name], p.Namespaces = token, append(p.Namespaces, n)
			p.Users = append(p.Users, &pdpb.User{Name: n.Name, Namespace: n.Name, Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}})
		}
		for i := range quotas {
			n := &pdpb.Namespace{Name: fmt.Sprint("quota-", i), Id: uint64(len(p.Namespaces) + 1), Spread: true, Quota: ample()}
			if i%2 == 1 {
				n.Quota.Eviction = pdpb.Eviction_EVICTION_ALLKEYS_LRU
			}
			p.Namespaces = append(p.Namespaces, n)
		}
		return nil
	})
	s.must(err)
}

// awaitRest waits until the placement driver has moved nothing for some seconds.
func (s *scene) awaitRest() {
	const quiet = 5 * time.Second
	time.Sleep(quiet) // in virtual time
	s.await(quiet, func() error {
		all, err := s.admin.Placement().ListOperators(s.t.Context(), 1)
		if len(all.GetRunning()) > 0 || (len(all.GetHistory()) > 0 && time.Since(time.UnixMilli(all.History[0].EndedMs)) < quiet) {
			return errors.New("the placement driver moves replicas or leaders")
		}
		return err
	})
}

// connect opens a Redis connection, and runs some commands on it.
func (s *scene) connect(router *machine, as tenant, commands ...string) *redistest.Conn {
	conn := s.dialRedis(router)
	if as != rootTenant {
		commands = append([]string{"auth " + s.tokens[as]}, commands...)
	}
	for _, command := range commands {
		if reply := conn.Do(strings.Fields(command)...); reply[0] == '-' {
			s.t.Fatalf("%s: %s", command, reply)
		}
	}
	return conn
}

// listenEverywhere gives a tenant a caching client and a subscriber on every router.
func (s *scene) listenEverywhere(as tenant) {
	for _, router := range s.routers {
		s.connect(router, as, "hello 3", "client tracking on", "get k")
		s.connect(router, as, "hello 3", "subscribe news", "ssubscribe news", "psubscribe n*")
	}
}

// crowd gives a neighbour its connections, watches and patterns on the first router.
func (s *scene) crowd(as tenant, size sizes) {
	for range size[connections] {
		s.connect(s.router, as)
	}
	for i := range size[watches] {
		s.connect(s.router, as, "hello 3", fmt.Sprintf("client tracking on bcast prefix %d/", i))
		_, err := s.callGRPC(s.t.Context(), as, "KV/Watch", fmt.Sprintf(`prefix:"%d/"`, i))
		s.must(err)
	}
	subscriber := s.connect(s.router, as, "hello 3")
	for i := range size[patterns] {
		subscriber.Do("psubscribe", fmt.Sprint("*.", i))
	}
}

// metric returns the value of each series of a daemon's metric.
func (s *scene) metric(m *machine, name string) (values []int) {
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+m.host+":2/metrics", nil)
	s.must(err)
	response, err := s.http.Do(request)
	s.must(err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	s.must(err)
	for _, series := range regexp.MustCompile(`(?m)^`+name+`(?:\{.*\})? (.+)$`).FindAllSubmatch(page, -1) {
		value, err := strconv.ParseFloat(string(series[1]), 64)
		s.must(err)
		values = append(values, int(value))
	}
	if len(values) == 0 {
		s.t.Fatalf("%s lacks the metric %s", m.host, name)
	}
	return values
}

// spend returns what the whole cluster spends while a function runs, and its messages by kind.
func (s *scene) spend(on func()) (spent bill, kinds map[string]int) {
	var before, after runtime.MemStats
	synctest.Wait()
	s.wire.take()
	runtime.ReadMemStats(&before)
	on()
	synctest.Wait()
	runtime.ReadMemStats(&after)
	spent, kinds = bill{work: int(after.TotalAlloc - before.TotalAlloc)}, s.wire.take()
	for kind, n := range kinds {
		switch {
		case kind == logEntry:
			spent[entries] += n
		case strings.HasPrefix(kind, storeRequest):
			spent[requests] += n
		case kind == raftMessage:
			spent[raft] += n
		case kind == termCheck:
			spent[checks] += n
		default:
			spent[control] += n
		}
	}
	return spent, kinds
}
