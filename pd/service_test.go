package pd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func clientFirstCreated() []clientv3.OpOption { return clientv3.WithFirstCreate() }

func TestAStoreFromAnotherClusterIsRefused(t *testing.T) {
	p := startOn(t, member.Client(t), Config{})
	c := open(t, p.Addr())
	c.Bind(0xbad)
	_, err := c.Register(t.Context(), &pdpb.RegisterRequest{
		Cluster: 0xbad, Store: 1, DirectoryId: "x", Boot: 1, Nonce: 1, Addr: "x:1", NewestLevel: uint32(level.Newest),
	})
	if !client.Refused(err) {
		t.Fatalf("not refused: %v", err)
	}
	own := p.term.Load().cluster.ID.String()
	for _, want := range []string{"wrong cluster", "0000000000000bad", own} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q does not say %q", err, want)
		}
	}
}

func TestAHeartbeatWithoutRegistrationIsRefused(t *testing.T) {
	p := startOn(t, member.Client(t), Config{})
	c := open(t, p.Addr())
	err := c.Heartbeat(t.Context(), client.Heartbeat{
		Identity: &pdpb.RegisterRequest{Store: 4, DirectoryId: "x", Boot: 1, NewestLevel: uint32(level.Newest)},
		Report:   func(bool) *pdpb.StoreReport { return &pdpb.StoreReport{} },
		Obey:     func(*pdpb.Orders) {},
	})
	if !client.Refused(err) {
		t.Errorf("not refused: %v", err)
	}
}

func TestPeersLearnAStoresNewAddress(t *testing.T) {
	p := startOn(t, member.Client(t), Config{InitialStores: 2, Shards: 2, timing: hurried})
	a, _ := startStore(t, []string{p.Addr()}, "a")
	b, stopB := startStore(t, []string{p.Addr()}, "b")
	waitRunning(t, open(t, p.Addr()), 2)
	stopB()
	b.identity.Addr = "elsewhere:7600"
	b.restart()
	waittest.UntilNil(t, "a knows the new address", func() error {
		if at := a.knows("b"); at != "elsewhere:7600" {
			return errors.New(at)
		}
		return nil
	})
}

// The response to b's registration is lost, and c registers before b retries. Stores that
// already know c must still learn of b.
func TestPeersLearnOfAStoreThatRetriedRegistration(t *testing.T) {
	etcd := member.Client(t)
	forgetful := doom(etcd, 1<<30, true)
	forgetful.once = true
	p := startOn(t, etcd, Config{InitialStores: 9})
	a, _ := startStore(t, []string{p.Addr()}, "a")
	known := func(directory string) {
		t.Helper()
		waittest.UntilNil(t, "a knows "+directory, func() error {
			if at := a.knows(directory); at != directory+":7600" {
				return errors.New(at)
			}
			return nil
		})
	}
	known("a")
	register := func(directory string) error {
		_, err := p.term.Load().register(t.Context(), &pdpb.RegisterRequest{
			DirectoryId: directory, Boot: 1, Nonce: 1, Addr: directory + ":7600", NewestLevel: uint32(level.Newest),
		})
		return err
	}
	forgetful.mu.Lock()
	forgetful.left = 1
	forgetful.mu.Unlock()
	if err := register("b"); err == nil {
		t.Fatal("the response was not lost")
	}
	for _, directory := range []string{"c", "b"} {
		if err := register(directory); err != nil {
			t.Fatal(err)
		}
		known(directory)
	}
}

// watcher collects updates of routes.
func watch(t *testing.T, addr string, from *pdpb.RouteVersion) func() *pdpb.RouteUpdate {
	t.Helper()
	stream, err := stub(t, addr).WatchRoutes(t.Context(), &pdpb.WatchRoutesRequest{From: from, NewestLevel: uint32(level.Newest)})
	if err != nil {
		t.Fatal(err)
	}
	return func() *pdpb.RouteUpdate {
		t.Helper()
		u, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
}

func TestARouteWatchSendsAFullTableThenDeltas(t *testing.T) {
	p := startOn(t, member.Client(t), Config{Name: "a", Shards: 8})
	stores := map[uint64]*fakeStore{}
	for _, dir := range []string{"a", "b", "c"} {
		s, _ := startStore(t, []string{p.Addr()}, dir)
		waittest.UntilNil(t, "registered", func() error {
			if s.id() == 0 {
				return errors.New("no id")
			}
			return nil
		})
		stores[s.id()] = s
	}
	waitRunning(t, open(t, p.Addr()), 8)

	next := watch(t, p.Addr(), nil)
	all := next()
	if !all.Full || len(all.Routes) != 8 || len(all.Stores) != 3 || !slices.Equal(all.Pds, []string{p.Addr()}) {
		t.Fatalf("the first update is %v", all)
	}
	follower := stores[5%3+1]
	follower.lead(5, 2)
	delta := next()
	if delta.Full || len(delta.Routes) != 1 || delta.Routes[0].Shard != 5 || delta.Routes[0].Term != 2 ||
		delta.Routes[0].Leader != follower.replicas[5].Peer {
		t.Errorf("the update after one change of leader is %v", delta)
	}

	// A watcher that comes back with a version of this term goes on from there.
	if u := watch(t, p.Addr(), delta.Version)(); u.Full || len(u.Routes) != 0 {
		t.Errorf("a watcher that missed nothing was told %v", u)
	}
	if u := watch(t, p.Addr(), all.Version)(); u.Full || len(u.Routes) != 1 {
		t.Errorf("a watcher that missed one change was told %v", u)
	}
	// In another term the table comes whole.
	b := startOn(t, member.Client(t), Config{Name: "b"})
	p.stop(t)
	waitLeads(t, b)
	if u := watch(t, b.Addr(), delta.Version)(); !u.Full || len(u.Routes) != 8 {
		t.Errorf("in the next term a watcher was told %v", u)
	}
}

func TestRoutersAreListedWhileTheyAreAttached(t *testing.T) {
	a := startOn(t, member.Client(t), Config{Name: "a"})
	waitLeads(t, a)
	b := startOn(t, member.Client(t), Config{Name: "b"})
	router := open(t, b.Addr()) // it knows only the one that does not lead
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- router.AttachRouter(ctx, &pdpb.RouterReport{GrpcAddr: "r:7400", NewestLevel: uint32(level.Newest)})
	}()

	for _, p := range []*process{a, b} {
		waittest.UntilNil(t, p.config.Name+" lists router and drivers", func() error {
			found, err := stub(t, p.Addr()).Discover(t.Context(), &pdpb.DiscoverRequest{})
			if err != nil || len(found.Routers) != 1 || found.Routers[0].GrpcAddr != "r:7400" ||
				!slices.Equal(found.Pds, []string{a.Addr(), b.Addr()}) || found.Cluster == 0 {
				return fmt.Errorf("%v, %v", found, err)
			}
			return nil
		})
	}
	tool, err := client.Find(slowCall(t), []string{b.Addr()}, clientOptions)
	if err != nil {
		t.Fatal(err)
	}
	defer tool.Close()

	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the attachment ended with %v", err)
	}
	waittest.UntilNil(t, "the router is gone", func() error {
		if found, err := tool.Discover(t.Context()); err != nil || len(found.Routers) != 0 {
			return fmt.Errorf("%v, %v", found, err)
		}
		return nil
	})
}

func TestAStreamMustBeginWithAFullReport(t *testing.T) {
	p := startOn(t, member.Client(t), Config{InitialStores: 1, Shards: 1})
	store, stop := startStore(t, []string{p.Addr()}, "a")
	waitRunning(t, open(t, p.Addr()), 1)
	stop()
	stream, err := stub(t, p.Addr()).Heartbeat(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(&pdpb.StoreReport{Identity: store.identity}); err != nil {
		t.Fatal(err)
	}
	if resp, err := stream.Recv(); err != nil || resp.Term == 0 {
		t.Fatalf("no term is told: %v, %v", resp, err)
	}
	if err := stream.Send(&pdpb.StoreReport{}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); err == nil || !strings.Contains(err.Error(), "must be full") {
		t.Errorf("a delta was taken for the whole: %v", err)
	}
}

func TestConfigIsChecked(t *testing.T) {
	c := Config{Name: "pd-3"}.withDefaults()
	if c.Addr != "127.0.0.1:7530" || c.EtcdClientAddr != "127.0.0.1:7531" || c.EtcdPeerAddr != "127.0.0.1:7532" || c.MetricsAddr != "127.0.0.1:7533" {
		t.Errorf("pd-3 has the addresses %s %s %s %s", c.Addr, c.EtcdClientAddr, c.EtcdPeerAddr, c.MetricsAddr)
	}
	if err := c.validate(); err != nil {
		t.Error(err)
	}
	for want, c := range map[string]Config{
		"--name":           {Name: "a=b"},
		"--shards":         {Shards: maxShards + 1},
		"--initial-stores": {InitialStores: -1},
		"exclude each":     {EtcdEndpoints: []string{"x"}, InitialCluster: "y"},
	} {
		if err := c.withDefaults().validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("wanted a complaint about %s, got %v", want, err)
		}
	}
}

func TestEtcdErrorsAreNotRefusals(t *testing.T) {
	s := &service{server: &Server{}}
	err := s.statusOf(nil, context.DeadlineExceeded)
	if status.Code(err) != codes.Unavailable || client.Refused(err) {
		t.Errorf("a slow etcd is answered with %v", err)
	}
}
