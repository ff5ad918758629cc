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
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// moving is a cluster of fake stores whose replicas move.
type moving struct {
	t      *testing.T
	addr   string
	client *client.Client
	groups *fakeGroups
	stores []*fakeStore
	shards uint64
}

func startMoving(t *testing.T, addr string, stores, shards int) *moving {
	m := &moving{t: t, addr: addr, client: open(t, addr), groups: newFakeGroups(), shards: uint64(shards)}
	for range stores {
		m.join()
	}
	return m
}

func (m *moving) join() (stop func()) { return m.joinWithDisk(0) }

func (m *moving) joinWithDisk(gib uint64) (stop func()) {
	s := newFakeStore(m.t, []string{m.addr}, fmt.Sprintf("dir-%d", len(m.stores)+1))
	s.groups, s.diskBytes = m.groups, gib<<30
	stop = s.run()
	m.stores = append(m.stores, s)
	waittest.UntilNil(m.t, "the store has an id", func() error { // so ids are in order
		if s.id() == 0 {
			return fmt.Errorf("it has none")
		}
		return nil
	})
	return stop
}

// spread reports how many replicas and leaders each store has, and what is
// wrong with any shard.
func (m *moving) spread() (replicas, leaders map[uint64]int, wrong error) {
	listed, err := m.client.ListShards(slowCall(m.t))
	if err != nil {
		return nil, nil, err
	}
	replicas, leaders = map[uint64]int{}, map[uint64]int{}
	for _, s := range listed.Shards {
		sh := m.groups.look(s.Shard.Id)
		if sh.bad != "" {
			m.t.Fatalf("shard %d: %s", s.Shard.Id, sh.bad)
		}
		for _, p := range sh.peers {
			replicas[p.Store]++
			if p.Id == sh.leader {
				leaders[p.Store]++
			}
			if p.Role != metapb.PeerRole_PEER_ROLE_VOTER || !slices.Contains(s.Shard.Stores, p.Store) {
				wrong = fmt.Errorf("shard %d has %v and is recorded to %v", s.Shard.Id, sh.peers, s.Shard.Stores)
			}
		}
		if len(sh.peers) != 3 || len(s.Shard.Stores) != 3 {
			wrong = fmt.Errorf("shard %d has %v and is recorded to %v", s.Shard.Id, sh.peers, s.Shard.Stores)
		}
	}
	return replicas, leaders, wrong
}

// rests waits until the named stores are even, others empty, and nothing is left
// behind: no learner, no promise, and no data on a store that has none.
func (m *moving) rests(ids ...uint64) {
	m.t.Helper()
	waittest.UntilNil(m.t, fmt.Sprintf("stores %v are even", ids), func() error {
		replicas, leaders, wrong := m.spread()
		if wrong != nil {
			return wrong
		}
		if replicas == nil {
			return fmt.Errorf("no driver answers")
		}
		var r, l []int
		for _, id := range ids {
			r, l = append(r, replicas[id]), append(l, leaders[id])
		}
		if len(replicas) != len(ids) || slices.Max(r)-slices.Min(r) > 1 || slices.Max(l)-slices.Min(l) > 1 {
			return fmt.Errorf("replicas %v, leaders %v", replicas, leaders)
		}
		for _, s := range m.stores {
			if n := s.named(); n != replicas[s.id()] {
				return fmt.Errorf("store %d keeps %d replicas and is a member of %d", s.id(), n, replicas[s.id()])
			}
		}
		return nil
	})
}

func TestReplicasMoveToANewStoreAndOffADrainedOne(t *testing.T) {
	slowtest.Skip(t)
	p := startOn(t, member.Client(t), Config{Shards: 8})
	m := startMoving(t, p.Addr(), 3, 8)
	waitRunning(t, m.client, 8)
	waittest.UntilNil(t, "a move is refused with the reason", func() error {
		_, err := m.client.Placement().ChangeShard(t.Context(), &pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_MOVE, Shard: 1, From: 1, DryRun: true})
		if err == nil || !strings.Contains(err.Error(), "(stores 1, 2, 3: it has a replica of the shard): add a store") {
			return fmt.Errorf("the answer is %w", err)
		}
		return nil
	})
	m.join()
	m.rests(1, 2, 3, 4)
	plan, err := m.client.Placement().SteerStore(slowCall(t), &pdpb.SteerStoreRequest{Store: 1, Action: pdpb.StoreAction_STORE_ACTION_DRAIN, DryRun: true})
	if !strings.Contains(fmt.Sprint(plan.GetStatement()), "store 1 would lose") || !strings.HasPrefix(plan.Statement[0], "store 1 will be drained") {
		t.Errorf("the plan of a drain is %v: %v", plan, err)
	}

	change := func(store uint64, action pdpb.StoreAction) error {
		_, err := m.client.Placement().SteerStore(slowCall(t), &pdpb.SteerStoreRequest{Store: store, Action: action})
		return err
	}
	if err := change(1, pdpb.StoreAction_STORE_ACTION_REMOVE); err == nil || !strings.Contains(err.Error(), "drain it first") {
		t.Errorf("removed a store that runs: %v", err)
	}
	if err := change(1, pdpb.StoreAction_STORE_ACTION_DRAIN); err != nil {
		t.Fatal(err)
	}
	m.rests(2, 3, 4)
	if err := change(2, pdpb.StoreAction_STORE_ACTION_DRAIN); err == nil || !strings.Contains(err.Error(), "add a store first") {
		t.Errorf("drains what the others cannot hold: %v", err)
	}
	if err := change(1, pdpb.StoreAction_STORE_ACTION_UNDRAIN); err != nil {
		t.Fatal(err)
	}
	m.rests(1, 2, 3, 4)
	ops, err := m.client.Placement().ListOperators(slowCall(t), 1000)
	if err != nil || len(ops.History) < 12 || len(ops.Running) > 0 || len(ops.Drains) > 0 {
		t.Errorf("operations %v: %v", ops, err)
	}
	for _, op := range ops.History {
		if op.Outcome != "done" {
			t.Errorf("operation %v", op)
		}
	}
}

// The driver crashes at each of its writes while one store joins and another drains. The next
// driver completes or rolls back the moves.
func TestMovesSurviveADriverCrash(t *testing.T) {
	slowtest.Skip(t)
	for n := 1; n <= 9; n += 2 {
		for _, takesEffect := range []bool{true, false} {
			t.Run(fmt.Sprintf("write %d, takes effect %v", n, takesEffect), func(t *testing.T) {
				t.Parallel()
				diesWhileMoving(t, n, takesEffect)
			})
		}
	}
}

func diesWhileMoving(t *testing.T, n int, takesEffect bool) {
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 4}
	first := startOn(t, member.Client(t), config)
	m := startMoving(t, config.Addr, 3, 4)
	waitRunning(t, m.client, 4)
	first.stop(t)

	etcd := member.Client(t)
	deadly := doom(etcd, n+3, takesEffect) // three writes begin its term
	doomed := startOn(t, etcd, config)
	m.join()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, _ = m.client.Placement().SteerStore(ctx, &pdpb.SteerStoreRequest{Store: 2, Action: pdpb.StoreAction_STORE_ACTION_DRAIN})
	select {
	case <-deadly.dead:
	case <-ctx.Done(): // it had fewer writes to do
	}
	deadly.kill()
	doomed.stop(t)

	startOn(t, member.Client(t), config)
	waittest.UntilNil(t, "the drain is accepted", func() error {
		_, err := m.client.Placement().SteerStore(t.Context(), &pdpb.SteerStoreRequest{Store: 2, Action: pdpb.StoreAction_STORE_ACTION_DRAIN})
		return err
	})
	m.rests(1, 3, 4)
}

func TestAdminChangesArePersisted(t *testing.T) {
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 4}
	first := startOn(t, member.Client(t), config)
	m := startMoving(t, config.Addr, 3, 4)
	waitRunning(t, m.client, 4)
	p := m.client.Placement()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ok(p.SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{Pause: true}))
	ok(p.SetConfig(slowCall(t), "placement.replicas", "5"))
	if err := p.SetConfig(slowCall(t), "placement.replicas", "many"); err == nil {
		t.Error("took a setting that makes no sense")
	}
	m.join()
	_, err := p.SteerStore(slowCall(t), &pdpb.SteerStoreRequest{Store: 4, Action: pdpb.StoreAction_STORE_ACTION_WEIGH, Weight: 2})
	ok(err)
	first.stop(t)
	startOn(t, member.Client(t), config)

	waittest.UntilNil(t, "the next driver knows all of it", func() error {
		schedulers, err := p.ListSchedulers(t.Context())
		if err != nil {
			return err
		}
		settings, err := p.GetConfig(t.Context())
		if err != nil {
			return err
		}
		stores, err := m.client.ListStores(t.Context())
		if err != nil {
			return err
		}
		i := slices.IndexFunc(settings.Settings, func(s *pdpb.Setting) bool { return s.Name == "placement.replicas" })
		if schedulers.Halted == "" || settings.Settings[i].Value != "5" || stores.Stores[3].Store.GetWeight() != 2 {
			return fmt.Errorf("%v, %v, %v", schedulers, settings.Settings[i], stores.Stores[3])
		}
		return nil
	})
	status, err := m.client.ClusterStatus(slowCall(t))
	ok(err)
	if len(status.Findings) == 0 {
		t.Error("nothing reminds of the halt")
	}
}

// A dry run lists the moves that the setting would cause.
func TestADryRunOfASettingChangesNothing(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{Shards: 2})
	m := startMoving(t, p.Addr(), 2, 2)
	stopThird := m.join()
	waitRunning(t, m.client, 2)
	placement := m.client.Placement()
	if err := placement.SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{Pause: true}); err != nil {
		t.Fatal(err)
	}
	m.join()
	m.join()
	suppose := func(name, value string) (*pdpb.PlanBalanceResponse, error) {
		return placement.PlanBalance(slowCall(t), &pdpb.PlanBalanceRequest{Supposed: &pdpb.SetConfigRequest{Name: name, Value: value}})
	}
	waittest.UntilNil(t, "five replicas would take two more of each shard", func() error {
		plan, err := suppose("placement.replicas", "5")
		if err != nil || len(plan.After) != 5 || plan.After[3].Replicas != 2 || plan.After[4].Replicas != 2 {
			return fmt.Errorf("%v, %v", plan, err)
		}
		return nil
	})
	if _, err := suppose("placement.replicas", "many"); err == nil {
		t.Error("supposed what makes no sense")
	}
	waittest.UntilNil(t, "what was only supposed does not count", func() error {
		plan, err := placement.PlanBalance(t.Context(), &pdpb.PlanBalanceRequest{})
		if err != nil || len(plan.After) != 5 || plan.After[4].Replicas == 2 {
			return fmt.Errorf("%v, %v", plan, err)
		}
		return nil
	})

	if err := placement.SetConfig(slowCall(t), "store.disconnected-after", "2s"); err != nil {
		t.Fatal(err)
	}
	stopThird()
	waittest.UntilNil(t, "a store that were down would be replaced", func() error {
		plan, err := suppose("store.down-after", "2001ms")
		if err != nil || plan.After[2].Replicas > 0 {
			return fmt.Errorf("%v, %v", plan, err)
		}
		return nil
	})
	if replicas, _, err := m.spread(); err != nil || replicas[3] != 2 {
		t.Errorf("something moved: %v, %v", replicas, err)
	}
}

func TestNoPlanIsShownBeforeStoresReport(t *testing.T) {
	p := startOn(t, member.Client(t), Config{})
	plan, err := open(t, p.Addr()).Placement().PlanBalance(slowCall(t), &pdpb.PlanBalanceRequest{})
	if err == nil || !strings.Contains(err.Error(), "the initial shards have not been created yet") {
		t.Errorf("%v, %v", plan, err)
	}
}

func TestAnAdministratorMovesAShard(t *testing.T) {
	p := startOn(t, member.Client(t), Config{Shards: 4})
	m := startMoving(t, p.Addr(), 3, 4)
	waitRunning(t, m.client, 4)
	if err := m.client.Placement().SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{Name: "balance", Pause: true}); err != nil {
		t.Fatal(err)
	}
	m.join()
	change := func(r *pdpb.ChangeShardRequest) (*pdpb.ChangeShardResponse, error) {
		return m.client.Placement().ChangeShard(slowCall(t), r)
	}
	move := &pdpb.ChangeShardRequest{Shard: 2, Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: 1, To: 4, DryRun: true}
	waittest.UntilNil(t, "store 4 can take a replica", func() error { _, err := change(move); return err })
	move.DryRun = false
	resp, err := change(move)
	if err != nil || resp.Operator.Number == 0 {
		t.Fatalf("%v, %v", resp, err)
	}
	waittest.UntilNil(t, "shard 2 has moved and the request is gone", func() error {
		ops, err := m.client.Placement().ListOperators(t.Context(), 0)
		if err != nil {
			return err
		}
		var on []uint64
		for _, peer := range m.groups.look(2).peers {
			on = append(on, peer.Store)
		}
		if slices.Sort(on); !slices.Equal(on, []uint64{2, 3, 4}) || len(ops.Wishes) > 0 || len(ops.Running) > 0 {
			return fmt.Errorf("on %v, %v", on, ops)
		}
		return nil
	})
	for want, r := range map[string]*pdpb.ChangeShardRequest{
		"there is no shard 77":         {Shard: 77, Action: pdpb.ShardAction_SHARD_ACTION_MOVE},
		"no replica on store 1":        {Shard: 2, Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: 1},
		"has a replica of the shard":   {Shard: 2, Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: 2, To: 3},
		"there is no store 9":          {Shard: 2, Action: pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA, To: 9},
		"store 1 has no replica of":    {Shard: 2, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, To: 1},
		"does not know the action":     {Shard: 2},
		"has no replica on store 1, b": {Shard: 2, Action: pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA, From: 1},
	} {
		if _, err := change(r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want a refusal with %q, got %v", want, err)
		}
	}
	why, err := m.client.Placement().Why(slowCall(t), &pdpb.WhyRequest{Store: 4})
	if err != nil || !slices.ContainsFunc(why.Remarks, func(r *pdpb.Remark) bool { return r.Scheduler == "stop" }) {
		t.Errorf("%v, %v", why, err)
	}
}
