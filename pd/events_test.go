package pd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// awaitEvent waits for an event with the text, which has ended or still lasts.
func (m *moving) awaitEvent(text string, ended bool) (found *pdpb.Event) {
	m.t.Helper()
	waittest.UntilNil(m.t, fmt.Sprintf("an event with %q (ended: %t)", text, ended), func() error {
		list, err := m.client.Placement().ListEvents(m.t.Context())
		i := slices.IndexFunc(list.GetEvents(), func(e *pdpb.Event) bool { return strings.Contains(e.What, text) && (e.EndedMs != 0) == ended })
		if i < 0 {
			return fmt.Errorf("got %v, %v", list, err)
		}
		found = list.Events[i]
		return nil
	})
	return found
}

func storedEvents(t *testing.T, etcd *clientv3.Client) string {
	t.Helper()
	resp, err := etcd.Get(slowCall(t), "/miruvor/election-events/", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, kv := range resp.Kvs {
		all.Write(kv.Value)
	}
	return all.String()
}

func TestEventsOutlastTheirLeader(t *testing.T) {
	t.Parallel()
	config := Config{Name: "a", Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 2}
	first, etcd := startOn(t, member.Client(t), config), member.Client(t)
	m := startMoving(t, config.Addr, 0, 2)
	for range 3 {
		m.joinNewest()
	}
	waitRunning(t, m.client, 2)
	admin := m.client.Placement()
	if _, err := admin.ChangeShard(slowCall(t), &pdpb.ChangeShardRequest{Shard: 1, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER}); err != nil {
		t.Fatal(err)
	}
	transfer := m.awaitEvent("requested by an administrator", true)
	if err := admin.SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{Pause: true}); err != nil {
		t.Fatal(err)
	}
	halt := m.awaitEvent("halted", false)
	waittest.Until(t, "the halt is saved", func() bool { return strings.Contains(storedEvents(t, etcd), "halted") })
	copied, err := first.term.Load().metaTerm.RecordSet(slowCall(t))
	if err != nil {
		t.Fatal(err)
	}
	for key := range copied.Since(0).Records {
		if strings.Contains(key, "events") {
			t.Errorf("the stores get a copy of %s", key)
		}
	}

	first.stop(t)
	config.Name = "b"
	startOn(t, member.Client(t), config)
	m.awaitEvent("placement driver a became the leader", true)
	m.awaitEvent("placement driver b became the leader", true)
	m.awaitEvent(transfer.What, true)
	// Once the new leader has saved its election, it has also looked at the health.
	waittest.Until(t, "the election is saved", func() bool { return strings.Contains(storedEvents(t, etcd), "driver b") })
	if err := admin.SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{}); err != nil {
		t.Fatal(err)
	}
	if got := m.awaitEvent("halted", true); got.Id != halt.Id || got.BeganMs != halt.BeganMs || got.Count != 1 {
		t.Errorf("the halt was %v, and is %v", halt, got)
	}
}

func TestEventsAreNotStoredWhileAReleasedDriverCanLead(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{Shards: 2})
	m := startMoving(t, p.Addr(), 3, 2)
	waitRunning(t, m.client, 2)
	stop := m.join()
	waittest.Until(t, "store 4 is up", func() bool {
		status, _ := m.client.ClusterStatus(t.Context())
		return status.GetStoresReported() == 4
	})
	stop()
	if e := m.awaitEvent("store 4 at", false); e.Type != pdpb.EventIssue {
		t.Errorf("the event is %v", e)
	}
	if err := m.client.Placement().SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{Pause: true}); err != nil {
		t.Fatal(err)
	}
	m.awaitEvent("halted", false) // so the earlier events have had their chance to be saved
	list, err := m.client.Placement().ListEvents(slowCall(t))
	if stored := storedEvents(t, member.Client(t)); err != nil || list.Persistent || stored != "" {
		t.Errorf("the list is %v, %v, and etcd has %q", list, err, stored)
	}
}
