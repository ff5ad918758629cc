package pd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// steer returns the answer to a request, or its error.
func (m *moving) steer(req *pdpb.SteerStoreRequest) string {
	said, err := m.client.Placement().SteerStore(slowCall(m.t), req)
	if err != nil {
		return "refused: " + err.Error()
	}
	return strings.Join(said.Statement, "\n")
}

func (m *moving) wantsPart(got any, part string) {
	m.t.Helper()
	if !strings.Contains(fmt.Sprint(got), part) {
		m.t.Fatalf("want %q in: %v", part, got)
	}
}

// awaitStore waits until `miructl store ls` shows a store in the wanted state.
func (m *moving) awaitStore(id int, what string, wanted func(*pdpb.StoreStatus) bool) {
	m.t.Helper()
	waittest.UntilNil(m.t, what, func() error {
		listed, err := m.client.ListStores(m.t.Context())
		if err == nil && !wanted(listed.Stores[id-1]) {
			return fmt.Errorf("it is %v", listed.Stores[id-1])
		}
		return err
	})
}

func (m *moving) events() (all []string) {
	listed, err := m.client.Placement().ListEvents(slowCall(m.t))
	if err != nil {
		m.t.Fatal(err)
	}
	for _, e := range listed.Events {
		all = append(all, e.Type+": "+e.What)
	}
	return all
}

func TestAWeightForLeadersOutlastsTheDriverAndEnds(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	config := Config{Shards: 6, InitialStores: 3}
	first := startOn(t, member.Client(t), config)
	m := startMoving(t, first.Addr(), 3, 6)
	waitRunning(t, m.client, 6)
	weigh := func(weight float64, forMs uint64) string {
		return m.steer(&pdpb.SteerStoreRequest{Store: 1, Action: pdpb.StoreAction_STORE_ACTION_WEIGH_LEADERS, Weight: weight, ForMs: forMs})
	}
	m.wantsPart(weigh(-1, 0), "refused")
	m.wantsPart(weigh(0, 1<<63), "at most a year")
	m.wantsPart(weigh(0, 3_600_000), "the weight 0 for leaders for 1h0m0s")
	m.wantsPart(m.events(), "change: store 1 gets the weight 0 for leaders")

	config.Addr = first.Addr()
	first.stop(t)
	startOn(t, member.Client(t), config)
	m.awaitStore(1, "it leads nothing", func(s *pdpb.StoreStatus) bool {
		_, leaders, _ := m.spread()
		return s.LeaderWeight != nil && s.LeaderWeightLeftMs > 3_000_000 && s.Replicas == 6 && leaders[2]+leaders[3] == 6
	})
	transfer := &pdpb.ChangeShardRequest{Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, Shard: 1, To: 1, DryRun: true}
	waittest.Until(t, "a transfer to it is refused", func() bool {
		_, err := m.client.Placement().ChangeShard(slowCall(t), transfer)
		return strings.Contains(fmt.Sprint(err), "its weight for leaders is 0 for another")
	})
	transfer.To = 0
	waittest.Until(t, "another transfer warns", func() bool {
		said, _ := m.client.Placement().ChangeShard(slowCall(t), transfer)
		return strings.Contains(fmt.Sprint(said.GetStatement()), "the scheduler leaders is likely to undo this")
	})

	m.steer(&pdpb.SteerStoreRequest{Store: 1, Action: pdpb.StoreAction_STORE_ACTION_RESET_LEADER_WEIGHT})
	m.awaitStore(1, "it is reset", func(s *pdpb.StoreStatus) bool { return s.LeaderWeight == nil })
	m.wantsPart(weigh(0, 200), "for 200ms")
	m.awaitStore(1, "it has ended by itself", func(s *pdpb.StoreStatus) bool { return s.LeaderWeight == nil })
}

func TestSeveralStoresDrainTogetherOrNotAtAll(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	p := startOn(t, member.Client(t), Config{Shards: 5, InitialStores: 5})
	m := startMoving(t, p.Addr(), 4, 5)
	stopFifth := m.join()
	waitRunning(t, m.client, 5)
	drain := func(dryRun bool, ids ...uint64) string {
		return m.steer(&pdpb.SteerStoreRequest{Stores: ids, Action: pdpb.StoreAction_STORE_ACTION_DRAIN, DryRun: dryRun})
	}
	m.wantsPart(drain(false, 3, 4, 5), "without stores 3, 4 and 5 only 2 stores would be left")
	m.wantsPart(drain(false, 4, 9), "there is no store 9")
	m.wantsPart(m.steer(&pdpb.SteerStoreRequest{Stores: []uint64{4, 5}, Action: pdpb.StoreAction_STORE_ACTION_REMOVE}), "name one")
	waittest.Until(t, "a dry run shows the whole shrinking", func() bool { return strings.Contains(drain(true, 5, 4, 5), "6 replicas (5.9 KiB) would move") })
	listed, err := m.client.ListStores(t.Context())
	if err != nil || slices.ContainsFunc(listed.Stores, func(s *pdpb.StoreStatus) bool { return s.Store.State != metapb.StoreState_STORE_STATE_UP }) {
		t.Fatalf("after refusals and dry runs: %v, %v", listed, err)
	}

	// The fifth store dies, and is drained all the same. It must lead nothing then, because fake groups hold no elections.
	m.steer(&pdpb.SteerStoreRequest{Store: 5, Action: pdpb.StoreAction_STORE_ACTION_WEIGH_LEADERS})
	m.awaitStore(5, "it leads nothing", func(s *pdpb.StoreStatus) bool { return s.Leaders == 0 })
	stopFifth()
	m.wantsPart(drain(false, 4, 5), "`miructl store undrain 4 5`")
	m.wantsPart(m.events(), "change: a drain of stores 4 and 5 begins")
	for _, id := range []int{4, 5} {
		m.awaitStore(id, "it is empty", func(s *pdpb.StoreStatus) bool { return s.Drained && s.Replicas == 0 })
	}
	const want = "[store 4 is drained and empty: switch it off, then `miructl store remove 4` " +
		"store 5 is drained and empty: it has stopped, so run `miructl store remove 5`]"
	waittest.UntilNil(t, "health has one piece of advice for each", func() error {
		status, err := m.client.ClusterStatus(t.Context())
		if got := fmt.Sprint(status.GetFindings()); got != want {
			return fmt.Errorf("it says %s (%w)", got, err)
		}
		return nil
	})
}

func TestChangesOfSettingsAndQuotasLeaveEvents(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{Shards: 2, InitialStores: 3})
	m := startMoving(t, p.Addr(), 3, 2)
	waitRunning(t, m.client, 2)
	for _, value := range []string{"2000", "many", ""} {
		_, _ = m.client.Placement().ChangeSetting(slowCall(t), &pdpb.SetConfigRequest{Name: "hot.floor", Value: value})
	}
	if _, err := m.client.EditAccess(slowCall(t), func(p *pdpb.AccessPolicy) error {
		p.Quota = &pdpb.Quota{RequestsPerSecond: 500}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	changes := slices.DeleteFunc(m.events(), func(line string) bool { return !strings.HasPrefix(line, "change") })
	want := []string{
		"change: the quota of the cluster is now requests=500 (was unlimited)",
		"change: hot.floor is set to its default",
		"change: hot.floor is set to 2000",
	}
	if !slices.Equal(changes, want) {
		t.Errorf("the changes are %q", changes)
	}
}
