package pd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func leads(p *process) bool { return p.term.Load() != nil }

func waitLeads(t *testing.T, p *process) {
	t.Helper()
	waittest.UntilNil(t, p.config.Name+" leads", func() error {
		if !leads(p) {
			return fmt.Errorf("it does not; ready: %v", p.ready())
		}
		return nil
	})
}

// waitStandsBy waits until a driver has heard that another one waits to lead.
func waitStandsBy(t *testing.T, p *process) {
	t.Helper()
	waittest.UntilNil(t, "another driver stands by", func() error {
		if e := p.election.Load(); e == nil || len(e.All) != 2 {
			return fmt.Errorf("election is %v", e)
		}
		return nil
	})
}

// Two drivers share an etcd. One loses its lease without noticing.
func TestADeposedDriverWritesNothingAndRedirects(t *testing.T) {
	etcd := member.Client(t)
	a := startOn(t, member.Client(t), Config{Name: "a", InitialStores: 1, Shards: 2})
	waitLeads(t, a)
	b := startOn(t, member.Client(t), Config{Name: "b"})
	c := open(t, a.Addr())
	store, _ := startStore(t, []string{a.Addr()}, "x")
	before := waitRunning(t, c, 2)
	old := a.term.Load()

	waitStandsBy(t, a)
	leases, err := etcd.Get(t.Context(), "/miruvor/election/", clientFirstCreated()...)
	if err != nil || len(leases.Kvs) == 0 {
		t.Fatal(leases, err)
	}
	if _, err := etcd.Delete(t.Context(), string(leases.Kvs[0].Key)); err != nil {
		t.Fatal(err)
	}
	waitLeads(t, b)

	_, err = old.register(t.Context(), &pdpb.RegisterRequest{DirectoryId: "y", Boot: 1, Nonce: 1, Addr: "y:1", NewestLevel: uint32(level.Newest)})
	if err == nil {
		t.Error("a deposed leader registered a store")
	}
	waittest.UntilNil(t, "a has noticed", func() error {
		if leads(a) {
			return errors.New("a still believes that it leads")
		}
		return nil
	})
	after := waitRunning(t, c, 2) // c knew only a
	if after.Cluster != before.Cluster || after.StoresTotal != 1 || after.PdLeader != b.Addr() {
		t.Errorf("before %v, after %v", before, after)
	}
	if store.id() != 1 {
		t.Errorf("the store became store %d", store.id())
	}
	follows := metadata.AppendToOutgoingContext(t.Context(), client.FollowsLeader, "yes")
	_, err = stub(t, a.Addr()).ListStores(follows, &pdpb.ListStoresRequest{})
	if hint := client.LeaderHint(err); hint != b.Addr() || status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a answered %v, with the hint %q", err, hint)
	}
}

// The lease is longer than the test's timeout.
func TestALeaderThatStopsHandsOverAtOnce(t *testing.T) {
	etcd := member.Client(t)
	etcd.Lease = untimedRevoke{etcd.Lease}
	a := startOn(t, etcd, Config{Name: "a", LeaseTTL: time.Hour})
	waitLeads(t, a)
	b := startOn(t, member.Client(t), Config{Name: "b", LeaseTTL: time.Hour})
	waitStandsBy(t, a)
	a.stop(t)
	waitLeads(t, b)
}

// untimedRevoke revokes a lease however long that takes.
type untimedRevoke struct{ clientv3.Lease }

func (l untimedRevoke) Revoke(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	return l.Lease.Revoke(context.WithoutCancel(ctx), id)
}

func TestThreeDriversSurviveTheLossOfTheirLeader(t *testing.T) {
	const n = 3
	addrs := etcdtest.FreeAddrs(t, 4*n)
	var initial, endpoints []string
	for i := range n {
		initial = append(initial, fmt.Sprintf("pd-%d=%s", i+1, addrs[4*i+2]))
		endpoints = append(endpoints, addrs[4*i])
	}
	var drivers []*process
	for i := range n {
		drivers = append(drivers, startEmbedded(t, Config{
			Name: fmt.Sprintf("pd-%d", i+1), DataDir: t.TempDir(), LeaseTTL: 2 * time.Second,
			Addr: addrs[4*i], EtcdClientAddr: addrs[4*i+1], EtcdPeerAddr: addrs[4*i+2], MetricsAddr: addrs[4*i+3],
			InitialCluster: strings.Join(initial, ","), Shards: 4,
		}))
	}
	c := open(t, endpoints...)
	for _, dir := range []string{"a", "b", "c"} {
		s := newFakeStore(t, endpoints, dir)
		s.identity.NewestLevel = uint32(level.Oldest) // so that a raise remains to be blocked
		s.run()
	}
	before := waitRunning(t, c, 4)
	waittest.UntilNil(t, "all three are listed", func() error {
		found, err := c.Discover(t.Context())
		if err != nil || len(found.Pds) != n {
			return fmt.Errorf("%v, %v", found, err)
		}
		return nil
	})

	var leader *process
	waittest.UntilNil(t, "one of them leads", func() error {
		i := slices.IndexFunc(drivers, leads)
		if i < 0 {
			return errors.New("none does")
		}
		leader = drivers[i]
		return nil
	})
	began := time.Now()
	leader.kill()
	var after *pdpb.ClusterStatusResponse
	waittest.UntilNil(t, "another leads", func() (err error) {
		after, err = c.ClusterStatus(t.Context())
		return err
	})
	t.Logf("another led %v after the loss", time.Since(began).Round(time.Millisecond))
	after = waitRunning(t, c, 4)
	if after.Cluster != before.Cluster || after.StoresTotal != 3 || after.PdLeader == leader.Addr() {
		t.Errorf("before %v, after %v", before, after)
	}
	wantError(t, c.Placement().RaiseLevel(slowCall(t)), "`miructl pd remove "+leader.config.Name+"`")
}

// A driver that lost its directory is replaced. Then all but one are lost, the survivor
// continues alone, and the others rejoin.
func TestPlacementDriversAreReplaced(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	addrs := etcdtest.FreeAddrs(t, 12)
	var initial, clients []string
	for i := range 3 {
		initial = append(initial, fmt.Sprintf("pd-%d=%s", i+1, addrs[4*i+2]))
		clients = append(clients, addrs[4*i+1])
	}
	config := func(i int) Config {
		return Config{
			Name: fmt.Sprintf("pd-%d", i+1), DataDir: t.TempDir(), InitialStores: 1, Shards: 2,
			Addr: addrs[4*i], EtcdClientAddr: addrs[4*i+1], EtcdPeerAddr: addrs[4*i+2], MetricsAddr: addrs[4*i+3],
		}
	}
	var drivers []*process
	var configs []Config
	for i := range 3 {
		configs = append(configs, config(i))
		first := configs[i]
		first.InitialCluster = strings.Join(initial, ",")
		drivers = append(drivers, startEmbedded(t, first))
	}
	c := open(t, addrs[0], addrs[4], addrs[8])
	startStore(t, []string{addrs[0]}, "x")
	before := waitRunning(t, c, 2)
	listed := func(n int) {
		t.Helper()
		waittest.UntilNil(t, fmt.Sprintf("%d drivers are listed", n), func() error {
			status, err := c.ClusterStatus(t.Context())
			if err != nil || len(status.Pds) != n || status.Cluster != before.Cluster || status.Phase != "running" {
				return fmt.Errorf("%v, %v", status, err)
			}
			return nil
		})
	}
	listed(3)

	replacement := config(2)
	replacement.Join = clients[:2]
	taken := replacement
	taken.Addr, taken.EtcdClientAddr, taken.EtcdPeerAddr, taken.MetricsAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	intruder, err := New(taken)
	if err != nil {
		t.Fatal(err)
	}
	if err := intruder.Run(t.Context()); !errors.Is(err, etcd.ErrTaken) {
		t.Errorf("took the place of a driver that lives: %v", err)
	}
	drivers[2].kill()
	drivers[2] = startEmbedded(t, replacement)
	waitReady(t, drivers[2])
	listed(3)

	drivers[1].kill()
	drivers[2].kill()
	drivers[0].stop(t)
	alone := configs[0]
	alone.Alone = true
	survivor := startEmbedded(t, alone)
	listed(1)
	survivor.stop(t)
	startEmbedded(t, configs[0]) // with its usual flags from now on
	listed(1)
	waitDriverCountIssue(t, c, "has fallen from 3 to 1")
	wantError(t, c.Placement().AcceptDrivers(slowCall(t), 2), "is 1, not 2")
	if err := c.Placement().AcceptDrivers(slowCall(t), 1); err != nil {
		t.Fatal(err)
	}
	waitDriverCountIssue(t, c, "")
	for i := 1; i < 3; i++ {
		again := config(i)
		again.Join = clients[:1]
		waitReady(t, startEmbedded(t, again))
		listed(i + 1)
		waitDriverCountIssue(t, c, map[int]string{2: "is even", 3: ""}[i+1])
	}
}

// waitDriverCountIssue waits for an issue about the number of drivers; an empty text means none.
func waitDriverCountIssue(t *testing.T, c *client.Client, want string) {
	t.Helper()
	waittest.UntilNil(t, "health says: "+want, func() error {
		status, err := c.ClusterStatus(t.Context())
		got := strings.Join(status.GetFindings(), "\n")
		if err != nil || strings.Contains(got, "number of placement drivers") != (want != "") || !strings.Contains(got, want) {
			return fmt.Errorf("%s, %v", got, err)
		}
		return nil
	})
}

func TestReadinessReportsTheCause(t *testing.T) {
	addrs := etcdtest.FreeAddrs(t, 5)
	p := startEmbedded(t, Config{ // one of two: no quorum
		Name: "pd-1", DataDir: t.TempDir(),
		Addr: addrs[0], EtcdClientAddr: addrs[1], EtcdPeerAddr: addrs[2], MetricsAddr: addrs[3],
		InitialCluster: "pd-1=" + addrs[2] + ",pd-2=" + addrs[4],
	})
	code, text := get(t, "http://"+p.MetricsAddr()+"/readyz")
	if code != http.StatusServiceUnavailable || !strings.Contains(text, "quorum") {
		t.Errorf("without quorum: %d %s", code, text)
	}
	_, err := stub(t, p.Addr()).ListStores(t.Context(), &pdpb.ListStoresRequest{})
	if status.Code(err) != codes.FailedPrecondition || client.Refused(err) {
		t.Errorf("without quorum: %v", err)
	}

	p = startOn(t, member.Client(t), Config{})
	waitLeads(t, p)
	waitReady(t, p)
	_, text = get(t, "http://"+p.MetricsAddr()+"/metrics")
	if !strings.Contains(text, "miruvor_pd_leader 1") || !strings.Contains(text, `miruvor_pd_stores{state="up"} 0`) {
		t.Errorf("metrics are:\n%s", text)
	}
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// The shared etcd may still be starting, so a first driver sets the baseline for a second.
func TestAStoppedDriverLeaksNothing(t *testing.T) {
	live := func(t *testing.T) {
		p := startOn(t, member.Client(t), Config{InitialStores: 1, Shards: 2})
		startStore(t, []string{p.Addr()}, "a")
		waitRunning(t, open(t, p.Addr()), 2)
	}
	t.Run("first", live)
	existing := goleak.IgnoreCurrent()
	t.Run("second", live)
	waittest.UntilNil(t, "nothing is left", func() error { return goleak.Find(existing) })
}
