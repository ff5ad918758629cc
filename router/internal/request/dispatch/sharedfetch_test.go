package dispatch_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routing/routes"
)

const burstKeys = 200

// burst is a dispatcher under virtual time, whose stores answer after a millisecond. Each key holds its name.
type burst struct {
	*routertest.Cluster
	dispatcher *dispatch.Dispatcher
	registry   *prometheus.Registry
	ctx        context.Context
	fetched    atomic.Int64 // keys
}

func withBurst(t *testing.T, test func(*testing.T, *burst)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // another core could send each get before the next starts
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := &burst{Cluster: routertest.NewOffline(3, 4), registry: prometheus.NewRegistry(), ctx: guard.Trusted(t.Context())}
		log, cache := slog.New(slog.DiscardHandler), &routes.Cache{}
		b.dispatcher = dispatch.New(dispatch.Config{
			Routes: cache, Stores: b, MaxInflight: 1 << 10, MaxInflightBytes: 1 << 30, UnreadResponses: &budget.Budget{Max: 1 << 30},
			QueueOf: func(context.Context) *budget.Budget { return nil }, Log: log, Metrics: b.registry,
		})
		go cache.Watch(t.Context(), routertest.Placement{Cluster: b.Cluster}, func(*routes.Table) {}, log)
		synctest.Wait()
		for i := range burstKeys {
			key := fmt.Append(nil, i)
			b.Inspect(b.ShardOf(string(key)), &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: key, Value: key}}})
		}
		test(t, b)
	})
}

func (b *burst) Send(store ident.StoreID, _ string, c *callstream.Call) error {
	b.fetched.Add(int64(len(c.Request.GetFetch().GetKeys())))
	c.SentAt = time.Now()
	time.AfterFunc(time.Millisecond, func() {
		c.Fate, c.Response, c.AnsweredAt = callstream.Answered, proto.CloneOf(b.Answer(store, &c.Request)), time.Now()
		if c.Response == nil {
			time.Sleep(time.Until(c.Deadline)) // on the fake clock
			c.Fate, c.Cause = callstream.Lost, callstream.ErrDeadline
		}
		c.Owner.Settled(c)
	})
	return nil
}

func (*burst) Flush() {}

func (*burst) Err(ident.StoreID) error { return nil }

// getAll reads all keys at once with the options of like, and returns how many gave their name and how many were fetched.
func (b *burst) getAll(like *kvpb.GetRequest) (right, fetched int64) {
	var answered sync.WaitGroup
	var n atomic.Int64
	for i := range burstKeys {
		get := proto.CloneOf(like)
		get.Key = fmt.Append(nil, i)
		answered.Add(1)
		b.dispatcher.Start(b.ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: get}}, time.Now().Add(5*time.Second), func(r *kvpb.Response) {
			if string(r.GetGet().GetValue()) == string(get.Key) {
				n.Add(1)
			}
			answered.Done()
		})
	}
	answered.Wait()
	return n.Load(), b.fetched.Swap(0)
}

func TestAGetThatSharesAFetchCountsTheWorkOfItsValue(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		large := &kvpb.PutRequest{Key: []byte("150"), Value: make([]byte, 64<<10)}
		b.Inspect(b.ShardOf("150"), &kvpb.Request{Call: &kvpb.Request_Put{Put: large}})
		var tally work.Tally
		b.ctx = work.WithTally(b.ctx, &tally)
		b.getAll(&kvpb.GetRequest{})
		if want := work.Bytes(len(large.Value)); tally.Extra() != want {
			t.Errorf("the extra work is %d, want %d", tally.Extra(), want)
		}
	})
}

func TestGetsThatShareAFetchAreCheckedAndCountedSingly(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		const allowed = 111 // begin with a 1
		users := guard.Open()
		users.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{
			{Name: "default", Anonymous: true, Grants: []*pdpb.Grant{{Prefix: []byte("1"), Read: true}}},
		}})
		b.ctx = admitted(t.Context(), users.NewCaller(protocol.Redis, &net.TCPAddr{}))
		if right, fetched := b.getAll(&kvpb.GetRequest{}); right != allowed || fetched == 0 {
			t.Errorf("%d gets have succeeded, and %d have shared a fetch", right, fetched)
		}
		families, _ := b.registry.Gather()
		var counted []string
		for _, family := range families {
			for _, m := range family.Metric {
				if n := m.GetCounter().GetValue(); family.GetName() == "miruvor_router_requests_total" && n > 0 {
					counted = append(counted, fmt.Sprint(m.Label[0].GetValue(), " ", m.Label[1].GetValue(), " ", n))
				}
			}
		}
		if got := strings.Join(counted, ", "); got != "get ok 111, get permission_denied 89" {
			t.Errorf("the metrics say %s", got)
		}
	})
}

func TestAGetWithOptionsThatAFetchLacksGoesAlone(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		for _, get := range []*kvpb.GetRequest{
			{OmitValue: true}, {WithHead: true}, {WithChunks: true}, {NoTouch: true}, {Unconfirmed: true}, {Stale: &kvpb.Stale{}},
		} {
			if _, fetched := b.getAll(get); fetched > 0 {
				t.Errorf("%v has shared a fetch", get)
			}
		}
	})
	if (&kvpb.GetRequest{}).ProtoReflect().Descriptor().Fields().Len() != 9 {
		t.Error("a get has a new option: decide in mayShareFetch whether a fetch can serve it")
	}
}

func TestGetsGoAloneAfterAFetchThatDidNotServeThem(t *testing.T) {
	withFirst := func(got *kvpb.GetResponse) func(*kvpb.Response) *kvpb.Response {
		return func(r *kvpb.Response) *kvpb.Response {
			r.GetFetch().Records[0] = got
			return r
		}
	}
	for name, c := range map[string]struct {
		change func(*kvpb.Response) *kvpb.Response
		pauses bool
	}{
		"a locked key": {func(*kvpb.Response) *kvpb.Response { return nil }, true},
		"an old store": {func(*kvpb.Response) *kvpb.Response {
			return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "no fetches"))
		}, true},
		"a large value": {withFirst(&kvpb.GetResponse{Found: true, Length: 1 << 20}), true},
		"a collection":  {withFirst(&kvpb.GetResponse{Found: true, Type: kvpb.ValueType_VALUE_TYPE_HASH}), false},
	} {
		withBurst(t, func(t *testing.T, b *burst) {
			b.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
				if r.GetFetch() == nil {
					return nil, false
				}
				return c.change(apply()), true
			})
			for round, shares := range []bool{true, !c.pauses, true} {
				began := time.Now()
				right, fetched := b.getAll(&kvpb.GetRequest{})
				if took := time.Since(began); right != burstKeys || fetched > 0 != shares || took > 110*time.Millisecond {
					t.Errorf("%s, round %d: %d gets have succeeded in %v, and %d have shared a fetch", name, round, right, took, fetched)
				}
				time.Sleep(3 * time.Second) // on the fake clock
			}
		})
	}
}

func TestGetsOfDifferentTenantsShareNoFetch(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			keys := r.GetFetch().GetKeys()
			for _, key := range keys {
				if work.TenantOf(key, 0) != work.TenantOf(keys[0], 0) {
					t.Errorf("%s is fetched with %s", key, keys[0])
				}
			}
			return nil, false
		})
		var answered sync.WaitGroup
		for i := range burstKeys {
			get := &kvpb.GetRequest{Key: fmt.Appendf(nil, "{__ns:n%d__}0:%d", i%10, i)}
			answered.Add(1)
			b.dispatcher.Start(b.ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: get}}, time.Now().Add(5*time.Second), func(*kvpb.Response) { answered.Done() })
		}
		if answered.Wait(); b.fetched.Load() == 0 {
			t.Error("no gets have shared a fetch")
		}
	})
}
