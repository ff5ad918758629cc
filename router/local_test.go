package router_test

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// combined is a router with store 1 in its process. That store leads the only shard.
type combined struct {
	*livetest.Fixture
	cluster  ident.ClusterID
	noLease  atomic.Bool
	streamed atomic.Int64           // calls, except those of watches
	reader   atomic.Pointer[string] // the stack of the last local read
}

// ownCluster is the ID of routertest's clusters.
const ownCluster = 7

// openCombined lets clients without credentials use the keys that begin with "own".
func openCombined(t *testing.T, cluster ident.ClusterID, quota *pdpb.Quota, c router.Config) *combined {
	h := &combined{Fixture: &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}, cluster: cluster}
	user := &pdpb.User{Name: "default", Anonymous: true, Quota: quota, Grants: []*pdpb.Grant{{Prefix: []byte("own"), Read: true, Write: true}}}
	c.Placement = livetest.FixedPolicy{
		Placement: routertest.Placement{Cluster: h.Cluster}, Policy: &pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{user}},
	}
	c.LocalStore = h
	h.Serve(t, c)
	waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
	return h
}

func (h *combined) Identity() (ident.ClusterID, ident.StoreID) { return h.cluster, 1 }

func (h *combined) Connect(ctx context.Context) (callstream.Wire, error) {
	serving := &callstream.Serving{MaxInflight: 64, Start: func(_ context.Context, calls []*kvpb.Request, answers *callstream.Answers) {
		for _, r := range calls {
			if r.GetFeedPage() == nil {
				h.streamed.Add(1)
			} else {
				time.Sleep(time.Millisecond) // a real store holds the poll, so that the router does not spin
			}
			response := h.Answer(1, r)
			response.Id = r.Id
			answers.Respond(r.SizeVT(), response)
		}
	}}
	return serving.Connect(ctx), nil
}

func (h *combined) ReadNow(r *kvpb.Request) *kvpb.Response {
	response := h.Answer(1, r)
	if h.noLease.Load() || response.GetError() != nil {
		return nil
	}
	h.reader.Store(new(string(debug.Stack())))
	return proto.CloneOf(response)
}

const setString, setField = "set own value", "hset own field value"

// kindsOfReads return what the client sees of a key.
var kindsOfReads = []struct {
	name, write string
	goroutine   string // a function on its stack
	read        func(t *testing.T, h *combined, key string) string
}{
	{"GET", setString, "resp.(*conn).serve", readByRedis("get @")},
	{"MGET", setString, "resp.(*conn).serve", readByRedis("mget @ @2")},
	{"HGET", setField, "resp.(*conn).serve", readByRedis("hget @ field")},
	{"GET in a script", setString, "optimistic.(*Runner).serve", readByRedis("eval return(redis.call('get',KEYS[1])) 1 @")},
	{"HGET in a script", setField, "optimistic.(*Runner).serve", readByRedis("eval return(redis.call('hget',KEYS[1],'field')) 1 @")},
	{"gRPC", setString, "kv.(*Service).Get", func(t *testing.T, h *combined, key string) string {
		got, err := h.KV.Get(t.Context(), &kvpb.GetRequest{Key: []byte(key)})
		return fmt.Sprint(string(got.GetValue()), err)
	}},
	{"gRPC stream", setString, "callstream.(*Serving).read", func(t *testing.T, h *combined, key string) string {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stream, err := h.KV.Stream(ctx)
		if err != nil {
			t.Fatal(err)
		}
		stream.Send(&kvpb.Requests{Requests: []*kvpb.Request{{Id: 1, Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}}})
		return fmt.Sprint(stream.Recv())
	}},
	{"HTTP", setString, "http.(*conn).serve", func(t *testing.T, h *combined, key string) string {
		return fmt.Sprint(h.HTTP(t, "GET", "/v1/kv/"+key, ""))
	}},
}

// readByRedis puts the key in place of each @.
func readByRedis(command string) func(*testing.T, *combined, string) string {
	return func(t *testing.T, h *combined, key string) string {
		return h.redis(t, strings.ReplaceAll(command, "@", key))
	}
}

func (h *combined) redis(t *testing.T, command string) string {
	c := redistest.Dial(t, h.Router.RedisAddr())
	defer c.Close()
	return resptest.Run(c, command)
}

// records returns what the metrics, the slow log and the hot keys say of the requests so far.
func (h *combined) records(t *testing.T, log *journal) string {
	synctest.Wait()
	var b strings.Builder
	_, metrics := livetest.StatusPage(t, h.Fixture, "/metrics")
	for line := range strings.Lines(metrics) {
		for _, name := range []string{"requests_total", "request_seconds_count", "stage_seconds_count", "inflight_"} {
			if strings.HasPrefix(line, "miruvor_router_"+name) && !strings.HasSuffix(line, " 0\n") {
				b.WriteString(line)
			}
		}
	}
	for _, line := range log.slow(t) {
		fmt.Fprintln(&b, "slow:", line["call"], line["key"], line["outcome"], line["attempts"], line["shard"], line["store"])
	}
	load, err := loadpb.NewLoadClient(h.Conn).GetLoad(t.Context(), &loadpb.GetLoadRequest{Local: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range load.Keys {
		if string(k.Key.Prefix) == "own" {
			fmt.Fprintln(&b, "hot:", k.Shard, k.Traffic.ReadsPerSecond > 0)
		}
	}
	return b.String()
}

// The store of another cluster is not used, which makes that router the reference.
func TestALocalReadIsCheckedAndRecordedLikeARemoteOne(t *testing.T) {
	for _, kind := range kindsOfReads {
		t.Run(kind.name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				observe := func(cluster ident.ClusterID) (*combined, string) {
					var log journal
					h := openCombined(t, cluster, nil, router.Config{SlowRequest: time.Nanosecond, Log: slog.New(slog.NewJSONHandler(&log, nil))})
					h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
						time.Sleep(time.Millisecond) // in virtual time, a request would otherwise take no time and not be slow
						return nil, false
					})
					h.redis(t, kind.write)
					denied := kind.read(t, h, "foreign")
					if h.reader.Load() != nil {
						t.Errorf("a read without permission has reached the store: %s", denied)
					}
					allowed := kind.read(t, h, "own")
					return h, fmt.Sprintln(denied, allowed, h.records(t, &log))
				}
				remote, want := observe(ownCluster + 1)
				if remote.reader.Load() != nil || remote.streamed.Load() > 0 {
					t.Error("the router has used the store of another cluster")
				}
				local, got := observe(ownCluster)
				if got != want || !strings.Contains(got, "value") || !strings.Contains(got, "hot:") {
					t.Errorf("local: %s\nremote: %s", got, want)
				}
				if local.Messages() != 0 || local.streamed.Load() != 1 {
					t.Fatalf("%d messages took a socket and %d calls the stream; want only the write there", local.Messages(), local.streamed.Load())
				}
				if stack := *local.reader.Load(); !strings.Contains(stack, kind.goroutine) {
					t.Errorf("the read ran on %s", stack)
				}
				local.noLease.Store(true)
				if got := kind.read(t, local, "own"); !strings.Contains(got, "value") || local.streamed.Load() == 1 {
					t.Errorf("a declined read has returned %s", got)
				}
			})
		})
	}
}

func TestLocalReadsUseUpAQuota(t *testing.T) {
	for _, kind := range kindsOfReads {
		t.Run(kind.name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := openCombined(t, ownCluster, &pdpb.Quota{BytesPerSecond: 60_000}, router.Config{})
				h.redis(t, kind.write+strings.Repeat("x", 30_000))
				// Only the responses are large enough.
				waittest.Until(t, "a read is refused after local ones", func() bool {
					return strings.Contains(kind.read(t, h, "own"), "quota") && h.reader.Load() != nil
				})
			})
		})
	}
}

func TestALocalReadIsTracedAndTracked(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, spans := openTraced(t, 1)
		h := openCombined(t, ownCluster, nil, router.Config{OTLPEndpoint: spans.addr})
		h.KV.Get(metadata.AppendToOutgoingContext(t.Context(), "traceparent", sampledParent), &kvpb.GetRequest{Key: []byte("own")})
		spans.await(t, parentID, "get")

		c := redistest.Dial(t, h.Router.RedisAddr())
		resptest.Run(c, "hello 3; client tracking on; get own")
		synctest.Wait()
		if n := h.Metric(t, "miruvor_router_local_reads_total"); n != 2 {
			t.Errorf("%v reads were local", n)
		}
		h.Put(t, "own", "changed")
		resptest.ExpectPushes(t, c, ">2 invalidate *1 own")
	})
}

func TestReadsLeaveALocalStoreThatNoLongerLeads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openCombined(t, ownCluster, nil, router.Config{})
		h.Put(t, "own", "value")
		h.Lead(1, 2)
		if got := h.Get(t, "own"); got != "value" {
			t.Fatal(got)
		}
		asked := h.Asked(1)
		h.Get(t, "own")
		if h.Asked(1) != asked {
			t.Error("the former leader is still asked")
		}
	})
}
