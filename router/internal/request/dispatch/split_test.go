package dispatch_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest"
)

// split splits a shard and starts its children. The placement driver stays silent.
func (h *fixture) split(id ident.ShardID) (first, second ident.ShardID) {
	first, second = h.Split(id)
	h.Lead(first, 2)
	h.Lead(second, 3)
	return first, second
}

// loseFirstResponse applies the next request, calls then, and reports an unknown outcome.
func (h *fixture) loseFirstResponse(then func()) {
	var once sync.Once
	h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (r *kvpb.Response, played bool) {
		once.Do(func() {
			apply()
			then()
			r = routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "in flight"))
		})
		return r, r != nil
	})
}

func manyPuts(format string, atomic bool) *kvpb.BatchWriteRequest {
	batch := &kvpb.BatchWriteRequest{Atomic: atomic}
	for i := range 20 {
		batch.Writes = append(batch.Writes, putOf(fmt.Sprintf(format, i), "v"))
	}
	return batch
}

func TestARouterFollowsManySplitsWithoutThePlacementDriver(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.put(t, "k", "v")
		for range 8 {
			h.split(h.ShardOf("k"))
		}
		if got := h.get(t, "k"); got != "v" {
			t.Errorf("read %q", got)
		}
	})
}

func TestAnAtomicBatchAcrossASplit(t *testing.T) {
	for _, c := range []struct {
		name, keys string
		lost       bool
	}{
		{"one tag", "{t}%d", false},
		{"one tag, in doubt", "{t}%d", true},
		{"separated", "k%d", false},
		{"separated, in doubt", "k%d", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := open(t, 1)
				if c.lost {
					h.loseFirstResponse(func() { h.split(1) })
				} else {
					h.split(1)
				}
				got, err := h.kv.BatchWrite(within(t, 10*time.Second), manyPuts(c.keys, true))
				if err != nil || !got.Applied {
					t.Errorf("%v, %v", got, err)
				}
				if n := h.Applied(fmt.Sprintf(c.keys, 3)); n != 1 {
					t.Errorf("it was applied %d times", n)
				}
			})
		})
	}
}

// The parent has applied the writes, so the refusals of children that never start must not count.
func TestWritesStayUnknownIfTheChildrenDoNotAnswer(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.loseFirstResponse(func() { h.Split(1) })
		got, err := h.kv.BatchWrite(within(t, 300*time.Millisecond), manyPuts("k%d", false))
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range got.Answers {
			if a.GetError().GetKind() != kvpb.Kind_KIND_UNKNOWN {
				t.Fatal(a)
			}
		}
	})
}

func TestInvalidSuccessorsChangeNoRouteAndReachNoClient(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			d := kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "shard 1 has split")
			d.Successors = []*kvpb.Successor{{Shard: 2}}
			return routertest.Refuse(d), true
		})
		_, err := h.kv.Get(within(t, 200*time.Millisecond), &kvpb.GetRequest{Key: []byte("k")})
		if d := kvpb.DetailOf(err); d == nil || len(d.Successors) > 0 {
			t.Errorf("%v", d)
		}
		h.Play(nil)
		h.put(t, "k", "v")
	})
}
