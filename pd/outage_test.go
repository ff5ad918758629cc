package pd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// hurried is the timing of tests.
var hurried = cluster.Timing{
	Disconnected: 800 * time.Millisecond, Leaderless: 300 * time.Millisecond,
	Gone: time.Second, Grace: 200 * time.Millisecond, AbandonAfter: time.Minute,
}

// All stores lose their logs, and the driver crashes before or after each later write. The
// next driver must form every shard's second generation once, from the newest state.
func TestRecoverySurvivesACrashAtEveryWrite(t *testing.T) {
	slowtest.Skip(t)
	for _, takesEffect := range []bool{false, true} {
		for n, last := 1, false; !last; n++ {
			name := fmt.Sprintf("write %d, takes effect %v", n, takesEffect)
			t.Run(name, func(t *testing.T) { last = dieWhileForming(t, n, takesEffect) })
			if t.Failed() {
				return
			}
			// A registration of each store, the seals, the formations.
			if last && n < 6 {
				t.Errorf("only %d writes: something was not interrupted", n-1)
			}
		}
	}
}

// dieWhileForming reports whether all was done before the n-th write.
func dieWhileForming(t *testing.T, n int, takesEffect bool) (over bool) {
	const shards = 3
	addr := etcdtest.FreeAddrs(t, 1)[0]
	config := Config{Addr: addr, Shards: shards, timing: hurried}
	etcd := member.Client(t)
	m := doom(etcd, 1<<30, takesEffect)
	doomed := startOn(t, etcd, config)
	var stores []*fakeStore
	var stops []func()
	for _, dir := range []string{"a", "b", "c"} {
		s, stop := startStore(t, []string{addr}, dir)
		stores, stops = append(stores, s), append(stops, stop)
	}
	c := open(t, addr)
	waitRunning(t, c, shards)
	for _, stop := range stops {
		stop()
	}
	m.dieAt(n)
	for _, s := range stores {
		s.loseLogs()
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for t.Context().Err() == nil && allRecovered(t.Context(), c, shards) != nil {
			time.Sleep(5 * time.Millisecond) // until it is so, or the driver is dead
		}
	}()
	select {
	case <-m.dead:
	case <-done:
		over = true
	}
	m.kill()
	doomed.stop(t)

	startOn(t, member.Client(t), config)
	waittest.UntilNil(t, "every shard is recovered", func() error { return allRecovered(t.Context(), c, shards) })
	<-done
	listed, err := c.ListShards(slowCall(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range listed.Shards {
		f := s.Shard.Formation
		best := slices.Max([]uint64{stores[0].id(), stores[1].id(), stores[2].id()})
		if f.Source != best || f.BaseIndex != 10*best || len(f.Members) != 3 || s.Shard.Seal.Attempt != 1 {
			t.Errorf("shard %d is %v", s.Shard.Id, s.Shard)
		}
	}
	return over
}

func allRecovered(ctx context.Context, c *client.Client, shards int) error {
	listed, err := c.ListShards(ctx)
	if err != nil {
		return err
	}
	for _, s := range listed.Shards {
		if s.Shard.Generation != 2 || s.Route.Leader == 0 || s.Route.Epoch.Generation != 2 {
			return fmt.Errorf("shard %d is in generation %d, leader %d: %s", s.Shard.Id, s.Shard.Generation, s.Route.Leader, s.Outage)
		}
	}
	if len(listed.Shards) != shards {
		return fmt.Errorf("%d shards", len(listed.Shards))
	}
	return nil
}

// dieAt makes it die at the n-th transaction from now on.
func (m *mortal) dieAt(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left = n
}

func TestAnAdministratorRecoversAShardAndBansAStore(t *testing.T) {
	p := startOn(t, member.Client(t), Config{Shards: 1, timing: hurried})
	var stores []*fakeStore
	var stops []func()
	for _, dir := range []string{"a", "b", "c"} {
		s, stop := startStore(t, []string{p.Addr()}, dir)
		stores, stops = append(stores, s), append(stops, stop)
	}
	c := open(t, p.Addr())
	waitRunning(t, c, 1)
	for _, stop := range stops {
		stop()
	}
	stores[0].loseLogs()
	request := &pdpb.RecoverShardRequest{Shard: 1, DeadStores: []uint64{stores[1].id(), stores[2].id()}}
	var said *pdpb.RecoverShardResponse
	waittest.UntilNil(t, "the others count as gone", func() (err error) {
		if said, err = c.RecoverShard(t.Context(), request); err == nil && said.Obstacle != "" {
			err = fmt.Errorf("%s", said.Obstacle)
		}
		return err
	})
	if said.Committed || len(said.Loss) == 0 {
		t.Fatalf("asked what would be lost: %v", said)
	}
	request.Commit, request.Generation, request.Attempt = true, said.Generation, said.Attempt+1
	if _, err := c.RecoverShard(slowCall(t), request); !client.Refused(err) {
		t.Errorf("a word about another attempt is not refused: %v", err)
	}
	request.Attempt = said.Attempt
	waittest.UntilNil(t, "the word is taken", func() error { // not while the last store is silent
		if said, err := c.RecoverShard(t.Context(), request); err != nil || !said.Committed {
			return fmt.Errorf("%v: %v", said, err)
		}
		return nil
	})
	waittest.UntilNil(t, "the shard is formed of one store", func() error { return allRecovered(t.Context(), c, 1) })
	status, err := c.ClusterStatus(slowCall(t))
	if err != nil || !strings.Contains(strings.Join(status.Findings, "\n"), "an administrator forced the recovery") {
		t.Errorf("status %v: %v", status, err)
	}
	if err := stores[1].live(t.Context()); err == nil || !strings.Contains(err.Error(), "was removed from the cluster") {
		t.Errorf("a banned store comes back: %v", err)
	}
}
