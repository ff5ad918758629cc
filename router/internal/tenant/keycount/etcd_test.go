package keycount

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/keys"
)

// heads stands for shards in which all etcds have the same head, and three timers.
type heads struct {
	mu sync.Mutex
	// value is nil if the head is missing. A deposed leader lacks it in any case.
	value            []byte
	deposed          bool
	reads, confirmed int
}

func (h *heads) start(t *testing.T, namespaces ...*pdpb.Namespace) *Counter {
	return startFrom(t, reserved(namespaces...), Config{
		Counters: func(_ context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
			var counters guard.Counters
			counters.Add(keys.NoDatabase, keys.Amount{Keys: 9, Expiring: 3})
			return slices.Repeat([]guard.Counters{counters}, len(namespaces))
		},
		Fetch: func(_ context.Context, r *kvpb.FetchRequest) ([]*kvpb.GetResponse, error) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.reads++
			record := &kvpb.GetResponse{Found: h.value != nil, Value: h.value}
			if !r.Unconfirmed {
				h.confirmed++
			} else if h.deposed {
				record = &kvpb.GetResponse{}
			}
			return slices.Repeat([]*kvpb.GetResponse{record}, len(r.Keys)), nil
		},
	})
}

func TestEtcdsAreReadByShardAndWakeNone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		head := etcd.NewHead(5000)
		head.Revision, head.Floor, head.Jumps, head.TimerMs = 40, 30, 1, 1
		h, all := &heads{value: head.Encode()}, []*pdpb.Namespace{{Name: "plain", Id: 500}}
		for id := range uint64(100) {
			all = append(all, &pdpb.Namespace{Name: fmt.Sprint("n", id), Id: id + 1, Etcd: true})
		}
		c := h.start(t, all...)
		if s := c.LastEtcd(100); s.GetRevision() != 40 || s.CompactedRevision != 30 || s.HistoryMs != 5000 || s.Jumps != 1 || s.Leases != 2 {
			t.Errorf("the state is %v", s)
		}
		if h.reads != 4 || h.confirmed != 0 || c.LastEtcd(500) != nil {
			t.Errorf("%d reads of four shards, %d of them confirmed; another namespace has %v", h.reads, h.confirmed, c.LastEtcd(500))
		}
	})
}

func TestAHeadIsLostOnlyIfAConfirmedReadLacksIt(t *testing.T) {
	head := etcd.NewHead(5000)
	for name, c := range map[string]struct {
		heads *heads
		lost  bool
	}{
		"missing":             {&heads{}, true},
		"damaged":             {&heads{value: []byte("text")}, true},
		"at a deposed leader": {&heads{value: head.Encode(), deposed: true}, false},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			counter := c.heads.start(t, &pdpb.Namespace{Name: "k8s", Id: 1, Etcd: true})
			if s := counter.LastEtcd(1); s == nil || s.HeadLost != c.lost {
				t.Errorf("%s: %v", name, s)
			}
			restoring := &pdpb.Namespace{Name: "k8s", Id: 1, Etcd: true, Restoring: 5}
			counter.config.Guard.Enforce(reserved(restoring))
			synctest.Wait()
			if last, read := counter.LastEtcd(1), counter.Etcd(t.Context(), restoring); last != nil || read != nil {
				t.Errorf("%s: during a restore the states are %v and %v", name, last, read)
			}
		})
	}
}

func TestTrimmingLagsOnlyWhileClientsWrite(t *testing.T) {
	write := func(h *etcd.Head, _ time.Time) { h.Revision += 100 }
	for name, c := range map[string]struct {
		each        func(h *etcd.Head, now time.Time)
		least, most time.Duration
	}{
		"it keeps up": {func(h *etcd.Head, now time.Time) {
			h.Revision, h.Floor, h.Horizon, h.TimerMs = h.Revision+100, h.Revision, h.Floor, uint64(now.UnixMilli())
			h.Trimmed = etcd.After(h.Horizon)
		}, 0, time.Minute},
		"its steps are too small": {func(h *etcd.Head, now time.Time) {
			h.Revision, h.Floor, h.Horizon, h.TimerMs = h.Revision+100, h.Revision, h.Floor, uint64(now.UnixMilli())
			h.Trimmed.Revision++
		}, time.Hour, time.Hour},
		"its timer does not fire": {func(h *etcd.Head, now time.Time) {
			write(h, now)
			h.Floor, h.TimerMs = -1, 1
		}, 59 * time.Minute, time.Hour},
		"it is idle": {func(*etcd.Head, time.Time) {}, 0, 0},
		"it jumps": {func(h *etcd.Head, now time.Time) {
			write(h, now)
			h.Era++
		}, 0, 0},
	} {
		head, began := etcd.NewHead(5000), time.UnixMilli(1<<40)
		head.Revision, head.Floor = 2000, 1000
		var e etcdEntry
		for passed := time.Duration(0); passed <= time.Hour; passed += time.Minute {
			c.each(&head, began.Add(passed))
			e.note(head.Encode(), 0, began.Add(passed))
		}
		if e.lost || e.lag < c.least || e.lag > c.most {
			t.Errorf("%s: the lag is %v, and lost is %t", name, e.lag, e.lost)
		}
	}
}
