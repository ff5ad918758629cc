package pd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The driver crashes after it persists a request and before it sends any instruction.
func TestTheNextDriverCompletesAnAdminRequest(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 2}
	m := startObedient(t, config)
	for _, step := range []struct {
		req  *pdpb.ChangeShardRequest
		done func() bool
	}{
		{&pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, To: 3}, func() bool { return m.leaderOf(1) == 3 }},
		{&pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA, To: 4}, func() bool {
			return slices.Equal(m.membersOf(1), []uint64{1, 2, 3, 4})
		}},
		{&pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA, From: 3}, func() bool {
			return slices.Equal(m.membersOf(1), []uint64{1, 2, 4})
		}},
		{&pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: 1, To: 3}, func() bool {
			return slices.Equal(m.membersOf(1), []uint64{2, 3, 4})
		}},
	} {
		what := step.req.Action.String()
		step.req.Shard = 1
		m.askAndDie(config, step.req)
		if step.done() {
			t.Fatalf("%s was done by the driver that died: the test says nothing", what)
		}
		next := startOn(t, member.Client(t), config)
		waittest.UntilNil(t, what+" is done and forgotten", func() error {
			ops, err := m.client.Placement().ListOperators(t.Context(), 0)
			if err != nil || !step.done() || len(ops.Wishes)+len(ops.Running) > 0 {
				return fmt.Errorf("%v, led by %d, %v, %v", m.membersOf(1), m.leaderOf(1), ops, err)
			}
			return nil
		})
		next.stop(t)
	}
}

// The response to an admin request is lost. The request is retried during and after its
// execution.
func TestARetriedRequestRunsOnce(t *testing.T) {
	t.Parallel()
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 2}
	m := startObedient(t, config)
	startOn(t, member.Client(t), config)
	conn, err := grpc.NewClient(config.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for i, req := range []*pdpb.ChangeShardRequest{
		{Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: m.leaderOf(1)},
		{Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER},
	} {
		req.Shard, req.Nonce = 1, uint64(i+1)
		ask := func() (number uint64) {
			waittest.UntilNil(t, "it is answered", func() error {
				resp, err := pdpb.NewPlacementClient(conn).ChangeShard(t.Context(), req)
				number = resp.GetOperator().GetNumber()
				return err
			})
			return number
		}
		m.groups.allow(0)
		first := ask()
		if again := ask(); again != first {
			t.Errorf("%v: operation %d, and then %d", req.Action, first, again)
		}
		m.groups.allow(math.MaxInt)
		waittest.UntilNil(t, "it is done", func() error {
			if ops, err := m.client.Placement().ListOperators(t.Context(), 0); err != nil || len(ops.Running) > 0 {
				return fmt.Errorf("%v, %v", ops, err)
			}
			return nil
		})
		if again := ask(); again != first {
			t.Errorf("%v: operation %d, and once that was done %d", req.Action, first, again)
		}
	}
}

// The write that deletes a request fails, or its response is lost. The cancelled request is
// neither resumed nor refused as unknown.
func TestACancelledRequestStaysCancelled(t *testing.T) {
	t.Parallel()
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 2}
	m := startObedient(t, config)
	etcd := member.Client(t)
	frail := doom(etcd, 1<<30, false)
	frail.once = true
	startOn(t, etcd, config)
	m.groups.allow(0)
	var resp *pdpb.ChangeShardResponse
	waittest.UntilNil(t, "an operation is begun", func() (err error) {
		resp, err = m.client.Placement().ChangeShard(t.Context(), &pdpb.ChangeShardRequest{Shard: 1, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER})
		return err
	})
	frail.dieAt(1)
	for _, what := range []string{"cancelled", "cancelled again"} {
		if err := m.client.Placement().CancelOperator(slowCall(t), &pdpb.CancelOperatorRequest{Number: resp.Operator.Number}); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	ops, err := m.client.Placement().ListOperators(slowCall(t), 0)
	if err != nil || len(ops.Running)+len(ops.Wishes) > 0 {
		t.Errorf("left are %v: %v", ops, err)
	}
}

// startObedient makes a cluster of four stores, the last of them empty, in which
// nothing moves unless an administrator asks. No driver is left.
func startObedient(t *testing.T, config Config) *moving {
	first := startOn(t, member.Client(t), config)
	m := startMoving(t, config.Addr, 3, 2)
	waitRunning(t, m.client, 2)
	for _, name := range []string{"repair", "leaders", "balance"} {
		if err := m.client.Placement().SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{Name: name, Pause: true}); err != nil {
			t.Fatal(err)
		}
	}
	m.join()
	first.stop(t)
	return m
}

// The driver crashes between two steps: a learner has joined, an outgoing leader has
// transferred leadership, or a store has left the group but still has its data.
func TestTheNextDriverCompletesAPartialOperation(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 2}
	m := startObedient(t, config)
	leader := m.leaderOf(1)
	follower := leader%3 + 1
	last := uint64(0) // number of an operation of the terms before
	for _, step := range []struct {
		req  *pdpb.ChangeShardRequest
		left []uint64 // who shall have no replica afterwards
	}{
		{&pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA, To: 4}, nil},
		{&pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA, From: leader}, []uint64{leader}},
		{&pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA, From: follower}, []uint64{leader, follower}},
	} {
		step.req.Shard = 1
		want := slices.DeleteFunc([]uint64{1, 2, 3, 4}, func(s uint64) bool { return slices.Contains(step.left, s) })
		m.takeOneStep(config, step.req)
		// A follower leaves in one step, so the next driver needs no operation for it.
		removed := step.req.From != 0 && !slices.Contains(m.membersOf(1), step.req.From)
		if m.rested(want) == nil {
			t.Fatalf("%v was over after one step: the test says nothing", step.req)
		}
		next := startOn(t, member.Client(t), config)
		waittest.UntilNil(t, step.req.Action.String()+" is ended", func() error {
			ops, err := m.client.Placement().ListOperators(t.Context(), 0)
			if err != nil || len(ops.Wishes)+len(ops.Running) > 0 {
				return fmt.Errorf("%v, %v", ops, err)
			}
			return m.rested(want)
		})
		if removed {
			next.stop(t)
			continue
		}
		ops, err := m.client.Placement().ListOperators(slowCall(t), 1)
		if err != nil || len(ops.History) == 0 || ops.History[0].Number <= last {
			t.Fatalf("after operation %d of another driver came %v: %v", last, ops, err)
		}
		last = ops.History[0].Number
		next.stop(t)
	}
}

// takeOneStep has a driver die after the first step of what is asked.
func (m *moving) takeOneStep(config Config, r *pdpb.ChangeShardRequest) {
	m.t.Helper()
	etcd := member.Client(m.t)
	deadly := doom(etcd, 1<<30, true)
	doomed := startOn(m.t, etcd, config)
	m.groups.allow(1)
	waittest.UntilNil(m.t, "the first step is done", func() error {
		if _, err := m.client.Placement().ChangeShard(m.t.Context(), r); !m.groups.still() {
			return fmt.Errorf("it is not; asked again: %v", err)
		}
		return nil
	})
	deadly.kill()
	doomed.stop(m.t)
	m.groups.allow(math.MaxInt)
}

// rested says what is left to do until shard 1 has voters on these stores, and
// nothing elsewhere.
func (m *moving) rested(want []uint64) error {
	sh := m.groups.look(1)
	learns := func(p *metapb.Peer) bool { return p.Role != metapb.PeerRole_PEER_ROLE_VOTER }
	if on := m.membersOf(1); !slices.Equal(on, want) || slices.ContainsFunc(sh.peers, learns) {
		return fmt.Errorf("its members are %v", sh.peers)
	}
	for _, s := range m.stores {
		if id := s.id(); s.keeps(1) != slices.Contains(want, id) {
			return fmt.Errorf("store %d keeps something: %v", id, s.keeps(1))
		}
	}
	return nil
}

// askAndDie has a driver die at the write with which it keeps what is asked.
func (m *moving) askAndDie(config Config, r *pdpb.ChangeShardRequest) {
	m.t.Helper()
	etcd := member.Client(m.t)
	deadly := doom(etcd, 1<<30, true)
	doomed := startOn(m.t, etcd, config)
	dry := &pdpb.ChangeShardRequest{Shard: r.Shard, Action: r.Action, From: r.From, To: r.To, DryRun: true}
	waittest.UntilNil(m.t, "it can be asked", func() error {
		_, err := m.client.Placement().ChangeShard(m.t.Context(), dry)
		return err
	})
	deadly.mu.Lock()
	deadly.left = 2 // the target, and then the request
	deadly.mu.Unlock()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		_, err := m.client.Placement().ChangeShard(ctx, r)
		done <- err
	}()
	select {
	case <-deadly.dead:
	case err := <-done:
		m.t.Errorf("%v was answered with %v, and nothing was kept", r, err)
	}
	doomed.stop(m.t)
	cancel()
	<-done
}

func (m *moving) membersOf(shard uint64) (stores []uint64) {
	for _, p := range m.groups.look(shard).peers {
		stores = append(stores, p.Store)
	}
	slices.Sort(stores)
	return stores
}

func (m *moving) leaderOf(shard uint64) uint64 {
	return uint64(ident.PeerID(m.groups.look(shard).leader).Store())
}

func TestAnAdminRequestExpires(t *testing.T) {
	now := time.Now()
	request := func(action pdpb.ShardAction, age time.Duration) *pdpb.AdminRequest {
		return &pdpb.AdminRequest{Action: action, SinceMs: now.Add(-age).UnixMilli()}
	}
	for _, c := range []struct {
		request *pdpb.AdminRequest
		want    bool
	}{
		{request(pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, time.Minute), false},
		{request(pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, 3*time.Minute), true},
		{request(pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA, 23*time.Hour), false},
		{request(0, 25*time.Hour), true},
	} {
		if got := expired(c.request, now.Sub(time.UnixMilli(c.request.SinceMs))); got != c.want {
			t.Errorf("%v: expired %v", c.request, got)
		}
	}
}
