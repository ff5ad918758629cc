package pd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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

const storedEventPrefix = "/miruvor/election-events/"

func storedEvents(t *testing.T, etcd *clientv3.Client) string {
	t.Helper()
	resp, err := etcd.Get(slowCall(t), storedEventPrefix, clientv3.WithPrefix())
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
		m.join()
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

func TestAMissingStoreIsAStoredEvent(t *testing.T) {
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
	etcd := member.Client(t)
	waittest.Until(t, "the event is saved", func() bool { return strings.Contains(storedEvents(t, etcd), "store 4 at") })
	if list, err := m.client.Placement().ListEvents(slowCall(t)); err != nil || !list.Persistent {
		t.Errorf("the list is %v, %v", list, err)
	}
}

// eventRefuser is an etcd that fails the writes of events while "refuses" is set.
type eventRefuser struct {
	clientv3.KV
	refuses atomic.Bool
	refused atomic.Int32
}

type refusableTxn struct {
	clientv3.Txn
	etcd     *eventRefuser
	ofEvents bool
}

func (r *eventRefuser) Txn(ctx context.Context) clientv3.Txn {
	return &refusableTxn{Txn: r.KV.Txn(ctx), etcd: r}
}

func (x *refusableTxn) If(conditions ...clientv3.Cmp) clientv3.Txn {
	x.Txn.If(conditions...)
	return x
}

func (x *refusableTxn) Then(writes ...clientv3.Op) clientv3.Txn {
	x.ofEvents = len(writes) > 0 && strings.HasPrefix(string(writes[0].KeyBytes()), storedEventPrefix)
	x.Txn.Then(writes...)
	return x
}

func (x *refusableTxn) Else(writes ...clientv3.Op) clientv3.Txn {
	x.Txn.Else(writes...)
	return x
}

func (x *refusableTxn) Commit() (*clientv3.TxnResponse, error) {
	if x.ofEvents && x.etcd.refuses.Load() {
		x.etcd.refused.Add(1)
		return nil, errors.New("no space")
	}
	return x.Txn.Commit()
}

func TestEventsThatCannotBeSavedHarmNothing(t *testing.T) {
	t.Parallel()
	etcd := member.Client(t)
	refuser := &eventRefuser{KV: etcd.KV}
	refuser.refuses.Store(true)
	etcd.KV = refuser
	p := startOn(t, etcd, Config{Shards: 2})
	m := startMoving(t, p.Addr(), 0, 2)
	for range 3 {
		m.join()
	}
	waitRunning(t, m.client, 2)
	term := p.term.Load()
	waittest.Until(t, "a write fails", func() bool { return refuser.refused.Load() > 0 })

	transfer := &pdpb.ChangeShardRequest{Shard: 1, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER}
	if _, err := m.client.Placement().ChangeShard(slowCall(t), transfer); err != nil {
		t.Fatal(err)
	}
	if e := m.awaitEvent("requested by an administrator", true); e.Failed != 0 {
		t.Errorf("the transfer is %v", e)
	}
	refuser.refuses.Store(false)
	waittest.Until(t, "the events are saved", func() bool {
		stored := storedEvents(t, etcd)
		return strings.Contains(stored, "became the leader") && strings.Contains(stored, "requested by an administrator")
	})
	if p.term.Load() != term {
		t.Error("the driver has lost its term")
	}
}

func TestEventsSlowDownForALargeClusterButNotForAStall(t *testing.T) {
	const ms = time.Millisecond
	var pace eventPace
	for _, look := range []struct{ took, pause time.Duration }{
		{ms, eventInterval},
		{time.Minute, eventInterval},
		{ms, eventInterval},
		{60 * ms, eventInterval},
		{70 * ms, 3 * time.Second},
		{time.Second, 3500 * ms},
		{time.Second, maxEventInterval},
	} {
		pace.note(look.took)
		if got := pace.pause(); got != look.pause {
			t.Errorf("after a look of %v, the pause is %v, want %v", look.took, got, look.pause)
		}
	}
}
