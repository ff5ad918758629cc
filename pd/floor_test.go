package pd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const formatKey = "/miruvor/format"

// stoppedCluster is a cluster of three stores whose processes have all stopped below the floor.
type stoppedCluster struct {
	*testing.T
	etcd   *clientv3.Client
	stores []*pdpb.RegisterRequest
}

func stopAt(t *testing.T, at level.Level) *stoppedCluster {
	c := &stoppedCluster{T: t, etcd: member.Client(t)}
	p := startOn(t, member.Client(t), Config{Shards: 1})
	var stops []func()
	for _, directory := range []string{"a", "b", "c"} {
		s, stop := startStore(t, []string{p.Addr()}, directory)
		c.stores, stops = append(c.stores, s.identity), append(stops, stop)
	}
	waitRunning(t, open(t, p.Addr()), 1)
	for _, stop := range stops {
		stop()
	}
	p.stop(t)
	c.put(formatKey, fmt.Sprint(at))
	return c
}

func (c *stoppedCluster) put(key, value string, options ...clientv3.OpOption) {
	if _, err := c.etcd.Put(c.Context(), key, value, options...); err != nil {
		c.Fatal(err)
	}
}

func (c *stoppedCluster) level() level.Level {
	resp, err := c.etcd.Get(c.Context(), formatKey)
	if err != nil {
		c.Fatal(err)
	}
	n, _ := strconv.ParseUint(string(resp.Kvs[0].Value), 10, 16)
	return level.Of(n)
}

// start runs a driver, and returns once it waits for the stores.
func (c *stoppedCluster) start(timing floorTiming) *process {
	p := startOn(c.T, member.Client(c), Config{floorTiming: timing})
	waittest.Until(c, "the driver waits for stores", func() bool { return p.floor.Load() != nil })
	waitReady(c.T, p)
	return p
}

// candidacy enters a driver of another release in the election. Its lease is not renewed.
func (c *stoppedCluster) candidacy(newest level.Level) clientv3.LeaseID {
	lease, err := c.etcd.Grant(c.Context(), 3)
	if err != nil {
		c.Fatal(err)
	}
	c.put(fmt.Sprintf("/miruvor/election/%x", lease.ID), fmt.Sprintf(`{"name":"old","addr":"127.0.0.1:1","newest_level":%d}`, newest),
		clientv3.WithLease(lease.ID))
	return lease.ID
}

func (c *stoppedCluster) runDriver(newest level.Level) {
	term, err := meta.Campaign(c.Context(), c.etcd, meta.Candidate{Name: "old", Addr: "127.0.0.1:1", Newest: newest}, 10*time.Second)
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(term.Resign)
}

// wantExit checks that the driver ends by itself with the remedy, and has left the level as it was.
func (c *stoppedCluster) wantExit(p *process, text string) {
	c.Helper()
	waittest.Until(c, "the driver exits", func() bool { return len(p.ended) > 0 })
	err := <-p.ended
	p.ended <- nil
	wantError(c.T, err, text)
	if at := c.level(); !errors.Is(err, level.ErrBelowFloor) || at >= level.Oldest {
		c.Errorf("the driver ended with %v at level %d", err, at)
	}
}

// heartbeat opens a store's stream with an empty copy of the records, and returns the error of the first answer.
func heartbeat(t *testing.T, p *process, identity *pdpb.RegisterRequest) error {
	stream, err := stub(t, p.Addr()).Heartbeat(slowCall(t))
	if err != nil {
		return err
	}
	_ = stream.Send(&pdpb.StoreReport{Identity: identity})
	if _, err := stream.Recv(); err != nil {
		return err
	}
	return stream.Send(&pdpb.StoreReport{Full: true, Copy: &pdpb.RecordsCopy{}})
}

func firstRoutes(t *testing.T, p *process, newest level.Level) error {
	stream, err := stub(t, p.Addr()).WatchRoutes(slowCall(t), &pdpb.WatchRoutesRequest{WithAccess: true, NewestLevel: uint32(newest)})
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

func olderStore(identity *pdpb.RegisterRequest) *pdpb.RegisterRequest {
	older := proto.CloneOf(identity)
	older.NewestLevel = uint32(level.Oldest - 1)
	return older
}

var (
	noWait  = floorTiming{least: time.Nanosecond, most: time.Nanosecond}
	endless = floorTiming{least: time.Hour, most: time.Hour}
)

func TestANewClusterStartsAtTheFloor(t *testing.T) {
	t.Parallel()
	c := open(t, startOn(t, member.Client(t), Config{}).Addr())
	if status, err := c.ClusterStatus(slowCall(t)); err != nil || level.Of(status.Level.Level) != level.Oldest {
		t.Errorf("the status is %v, %v", status, err)
	}
}

// The stores of the first releases have no copies of the records, and so cannot vouch for them as others do.
func TestAStoppedClusterRisesAndServesWithoutItsAbsentProcesses(t *testing.T) {
	t.Parallel()
	c := stopAt(t, level.First)
	c.put("/miruvor/routers", `[{"addr":"silent:1","instance":"a:1"}]`)
	c.candidacy(level.First)
	p := c.start(noWait)
	_, err := stub(t, p.Addr()).ClusterStatus(slowCall(t), &pdpb.ClusterStatusRequest{})
	for _, err := range []error{err, firstRoutes(t, p, level.Newest)} {
		wantError(t, err, "start the stores")
		if status.Code(err) != codes.Unavailable || c.level() != level.First {
			t.Fatalf("without a store: %v, at level %d", err, c.level())
		}
	}
	wantError(t, heartbeat(t, p, c.stores[0]), "must first be raised")
	waittest.Until(t, "the cluster is at the floor", func() bool { return c.level() == level.Oldest })

	p.stop(t) // before any store has heard of the raise
	p = startOn(t, member.Client(t), Config{})
	for _, store := range c.stores[:2] {
		waittest.UntilNil(t, "the store is served", func() error { return heartbeat(t, p, store) })
	}
	if err := firstRoutes(t, p, level.Newest); err != nil {
		t.Error(err)
	}
	_, err = stub(t, p.Addr()).Register(slowCall(t), olderStore(c.stores[2]))
	wantError(t, err, "too old")
	wantError(t, firstRoutes(t, p, level.Oldest-1), "too old")
}

func TestEmptyCopiesVouchOnlyUntilTheStoresHaveRealOnes(t *testing.T) {
	t.Parallel()
	c := stopAt(t, level.First)
	p := c.start(noWait)
	waittest.UntilNil(t, "a store is served", func() error { return heartbeat(t, p, c.stores[0]) })
	uncopied := func() bool {
		uncopied, err := p.leading().metaTerm.Uncopied(t.Context())
		return uncopied || err != nil
	}
	if !uncopied() {
		t.Fatal("the raise has left no mark")
	}
	for _, store := range c.stores[1:] {
		stream, _ := stub(t, p.Addr()).Heartbeat(slowCall(t))
		_ = stream.Send(&pdpb.StoreReport{Identity: store})
		_ = stream.Send(&pdpb.StoreReport{Full: true, Copy: &pdpb.RecordsCopy{Version: 1}})
	}
	waittest.Until(t, "the mark is gone", func() bool { return !uncopied() })
}

func TestTheRaiseDoesNotHideThatEtcdIsOutdated(t *testing.T) {
	t.Parallel()
	c := stopAt(t, level.Oldest-1)
	last, err := c.etcd.Get(t.Context(), formatKey)
	if err != nil {
		t.Fatal(err)
	}
	p := c.start(noWait)
	c.stores[0].Copy = &pdpb.RecordsCopy{Term: 1, Version: uint64(last.Kvs[0].ModRevision) + 1}
	waittest.Until(t, "the records count as outdated", func() bool {
		if heartbeat(t, p, c.stores[0]) == nil {
			t.Fatal("the store was served")
		}
		term := p.leading()
		return term != nil && term.copies.outdated
	})
}

func TestAnOlderStoreOrRouterMakesTheLeaderExitAndIsToldToRetry(t *testing.T) {
	t.Parallel()
	older := fmt.Sprint("supports only feature level ", level.Oldest-1)
	for name, tc := range map[string]struct {
		call func(*stoppedCluster, *process) error
		want string
	}{
		"heartbeat": {func(c *stoppedCluster, p *process) error { return heartbeat(c.T, p, olderStore(c.stores[1])) }, older},
		"registration": {func(c *stoppedCluster, p *process) error {
			_, err := stub(c.T, p.Addr()).Register(slowCall(c.T), olderStore(c.stores[1]))
			return err
		}, older},
		"routes":                 {func(c *stoppedCluster, p *process) error { return firstRoutes(c.T, p, level.Oldest-1) }, older},
		"routes without a level": {func(c *stoppedCluster, p *process) error { return firstRoutes(c.T, p, 0) }, "does not support feature level"},
		"attachment": {func(c *stoppedCluster, p *process) error {
			stream, _ := stub(c.T, p.Addr()).AttachRouter(slowCall(c.T))
			_ = stream.Send(&pdpb.RouterReport{NewestLevel: uint32(level.Oldest - 1)})
			_, err := stream.Recv()
			return err
		}, older},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := stopAt(t, level.Oldest-1)
			p := c.start(endless)
			if err := heartbeat(t, p, c.stores[0]); !client.TakingOver(err) {
				t.Errorf("a new store gets %v", err)
			}
			if err := tc.call(c, p); status.Code(err) != codes.Unavailable {
				t.Errorf("the older process gets %v", err)
			}
			c.wantExit(p, tc.want)
		})
	}
}

func TestAFollowerExitsBesideALeaderThatServesBelowTheFloor(t *testing.T) {
	t.Parallel()
	for newest, want := range map[level.Level]string{level.Oldest - 1: "placement driver old supports only", level.Oldest: "the cluster runs at feature level"} {
		t.Run(fmt.Sprint(newest), func(t *testing.T) {
			t.Parallel()
			c := stopAt(t, level.Oldest-1)
			c.runDriver(newest)
			c.wantExit(startOn(t, member.Client(t), Config{}), want)
		})
	}
}

func TestANewDriverDoesNotJoinTheEtcdOfAnOlderOne(t *testing.T) {
	t.Parallel()
	addrs := etcdtest.FreeAddrs(t, 6)
	old, err := etcd.Start(t.Context(), etcd.Config{Name: "old", Dir: t.TempDir(), ClientAddr: addrs[0], PeerAddr: addrs[1], Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = old.Close(context.Background()) })
	<-old.Ready()
	c := &stoppedCluster{T: t, etcd: old.Client()}
	c.put(formatKey, fmt.Sprint(level.Oldest-1))
	c.runDriver(level.Oldest - 1)
	p := startEmbedded(t, Config{
		Name: "new", DataDir: t.TempDir(), Join: addrs[:1], Addr: addrs[2], EtcdClientAddr: addrs[3], EtcdPeerAddr: addrs[4], MetricsAddr: addrs[5],
	})
	c.wantExit(p, "placement driver old supports only")
	if members := old.Members(); len(members) != 1 {
		t.Errorf("the members are %v", members)
	}
}

func TestAnOlderFollowerHoldsBackTheRaiseUntilItProvesAliveOrDead(t *testing.T) {
	t.Parallel()
	for _, alive := range []bool{false, true} {
		t.Run(fmt.Sprint(alive), func(t *testing.T) {
			t.Parallel()
			c := stopAt(t, level.Oldest-1)
			p := c.start(noWait)
			lease := c.candidacy(level.Oldest - 1)
			ctx, kill := context.WithCancel(t.Context())
			defer kill()
			if alive {
				if _, err := c.etcd.KeepAlive(ctx, lease); err != nil {
					t.Fatal(err)
				}
			}
			wantError(t, heartbeat(t, p, c.stores[0]), "must first be raised")
			if alive {
				c.wantExit(p, "placement driver old supports only")
				return
			}
			waittest.Until(t, "the cluster is at the floor", func() bool { return c.level() == level.Oldest })
		})
	}
}

func TestTheLeaderWaitsLongerWhileAStoreHasNotCalled(t *testing.T) {
	began := time.Now()
	w := &floorWatch{cluster: 1, began: began, timing: floorTiming{least: time.Second, most: time.Minute}, called: map[string]bool{}}
	for directory, state := range map[string]metapb.StoreState{"a": 0, "b": 0, "removed": metapb.StoreState_STORE_STATE_REMOVED} {
		w.stores = append(w.stores, meta.Store{Store: &metapb.Store{DirectoryId: directory, State: state}})
	}
	wantDue := func(after time.Duration, want bool) {
		t.Helper()
		if due, err := w.due(began.Add(after)); due != want || err != nil {
			t.Errorf("after %v: %t, %v", after, due, err)
		}
	}
	w.noteStore(&pdpb.RegisterRequest{Cluster: 1, DirectoryId: "removed"})
	w.noteStore(&pdpb.RegisterRequest{Cluster: 2, DirectoryId: "foreign"})
	w.noteStore(&pdpb.RegisterRequest{Cluster: 2, DirectoryId: "foreign", NewestLevel: uint32(level.Oldest)})
	w.noteRouter(2, "foreign:1", 0)
	wantDue(time.Hour, false)
	w.noteStore(&pdpb.RegisterRequest{Cluster: 1, DirectoryId: "a", NewestLevel: uint32(level.Oldest)})
	wantDue(time.Minute-1, false)
	wantDue(time.Minute, true)
	w.noteStore(&pdpb.RegisterRequest{Cluster: 1, DirectoryId: "b", NewestLevel: uint32(level.Oldest)})
	wantDue(time.Second-1, false)
	wantDue(time.Second, true)
}
