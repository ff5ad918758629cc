package daemons

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
	"github.com/miruvor/miruvor/tools/internal/pairs"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/spread"
)

// growingShop is a cluster with the namespace shop, in which its Redis client works.
type growingShop struct {
	*cluster
	root *client.Client
	// app selects the namespace through the context inShop.
	app    kvpb.KVClient
	inShop context.Context
	// inRound, if set, runs after the cut of each round that copies a further key.
	inRound func()
	// tool is how the job reaches the cluster, and interrupt ends it.
	tool      *admin.Cluster
	interrupt func()
}

func withGrowingShop(t *testing.T, test func(*growingShop)) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		s := &growingShop{cluster: startCluster(t, NewSite(io.Discard), layout{stores: 3, shards: 4})}
		s.must(s.miructl(t.Context(), "namespace create shop"))
		s.must(s.miructl(t.Context(), "user add shop --namespace shop --role readwrite --no-password"))
		var out strings.Builder
		s.must(s.site.Miructl(t.Context(), []string{"token", "create", "shop", "app", "--endpoints", s.router.Addr()}, strings.NewReader(""), &out))
		words := strings.Fields(out.String())
		s.say("auth "+words[slices.IndexFunc(words, access.IsToken)], "OK")
		conn, err := grpc.NewClient("passthrough:///"+s.router.Addr(),
			grpc.WithContextDialer(s.site.Dial()), grpc.WithTransportCredentials(insecure.NewCredentials()))
		s.must(err)
		defer conn.Close()
		s.app = kvpb.NewKVClient(conn)
		s.inShop = metadata.AppendToOutgoingContext(t.Context(), plainkeys.NamespaceHeader, "shop", plainkeys.PrefixHeader, `"{__ns:shop__}0:"`)
		s.root, err = client.Open(dial.NewContext(t.Context(), s.site.Dial()), s.router.Addr(), client.Options{})
		s.must(err)
		defer s.root.Close()
		anonymous := func() (access.Credentials, error) { return access.Credentials{}, nil }
		s.tool = &admin.Cluster{Endpoints: []string{s.router.Addr()}, Timeout: 10 * time.Second, Dial: s.site.Dial(), Credentials: anonymous}
		test(s)
	})
}

func (s *growingShop) say(line, want string) {
	s.t.Helper()
	if got := s.redis.Do(strings.Fields(line)...); !strings.Contains(got, want) {
		s.t.Fatalf("%.60s: got %.200q, want %q", line, got, want)
	}
}

// spread copies one further key in each round. It runs each action when the job first reaches its step, and a nil
// action kills the job.
func (s *growingShop) spread(actions map[spread.Step]func()) error {
	ctx, kill := context.WithCancel(s.t.Context())
	defer kill()
	s.interrupt = kill
	status, err := s.tool.NamespaceStatus(ctx, "shop")
	s.must(err)
	job := spread.Job{Cluster: s.tool, Terminal: &admintest.Terminal{}, Namespace: status, Reached: func(step spread.Step) {
		action, due := actions[step]
		delete(actions, step)
		if action != nil {
			action()
		} else if due {
			kill()
		}
	}}
	job.RoundTime = func() time.Duration {
		if s.inRound != nil {
			s.inRound()
		}
		return 0
	}
	_, err = job.Run(ctx)
	return err
}

func (s *growingShop) killAt(step spread.Step) {
	if s.spread(map[spread.Step]func(){step: nil}) == nil {
		s.t.Fatalf("the job has survived the step %s", step)
	}
}

// contents returns the values with their expiries, and the versions, of the keys under a prefix.
func (s *growingShop) contents(prefix string) (values map[string]string, versions map[string]uint64) {
	ctx := s.t.Context()
	values, versions = map[string]string{}, map[string]uint64{}
	for r, err := range s.root.Scan(ctx, client.Range{Prefix: []byte(prefix), WithTypes: true}) {
		s.must(err)
		var elements []client.Element
		if r.Type != client.TypeString {
			for p, err := range s.root.Dump(ctx, r.Key, client.Source{}) {
				s.must(err)
				elements = append(elements, p.Elements...)
			}
		}
		key := string(r.Key[len(prefix):])
		values[key], versions[key] = fmt.Sprintf("%v %v %s %s", r.Type, r.Expiry, r.Value, elements), r.Version
	}
	return values, versions
}

func (s *growingShop) wantKeys(prefix string, want int) {
	s.t.Helper()
	if got, _ := s.contents(prefix); len(got) != want {
		s.t.Fatalf("under %q are %v, want %d keys", prefix, got, want)
	}
}

func TestASpreadNamespaceHasEveryChangeAndHigherVersions(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		var pairs strings.Builder
		for i := range 1500 {
			fmt.Fprintf(&pairs, " %d member-%040d", i, i)
		}
		for _, fill := range []string{"hset hash", "hset fields", "zadd zset", "sadd set", "rpush list", "rpush renewed", "rpush persisted"} {
			s.say(fill+pairs.String(), ":")
		}
		for _, line := range []string{"expire renewed 30", "expire persisted 900", "hexpire fields 900 fields 1 7", "msetnx gone 1 retyped 1 still 1"} {
			s.say(line, ":1")
		}
		for range 100 {
			s.say("xadd stream * f "+strings.Repeat("v", 500), "-")
		}
		s.say("set lock owner ex 30", "OK")
		var want map[string]string
		var former map[string]uint64
		s.must(s.spread(map[spread.Step]func(){spread.Copied: func() {
			for _, line := range []string{
				"hdel hash 7", "hdel fields 8", "zadd zset -1 new", "srem set 7", "lrem list 1 7", "expire list 900", "persist persisted", "rpush renewed x",
				"expire renewed 900", "expire lock 900", "del gone retyped", "sadd retyped a", "xtrim stream maxlen 90", "incr a", "incr zz",
			} {
				s.say(line, ":")
			}
			s.must(s.miructl(s.t.Context(), "namespace isolate shop"))
			time.Sleep(31 * time.Second) // in virtual time, until the copies of the renewed keys have expired
			want, former = s.contents("{__ns:shop__}")
		}}))
		got, versions := s.contents("__ns:shop__:")
		for key := range want {
			if got[key] != want[key] || versions[key] <= former[key] {
				s.t.Errorf("%s had version %d and %.100s, and has version %d and %.100s", key, former[key], want[key], versions[key], got[key])
			}
		}
		s.wantKeys("", 13)
	})
}

func TestKeysChangeAndPowerFailsWhileANamespaceIsCopied(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		const keys = 40
		for i := range keys {
			s.say(fmt.Sprintf("set k%02d old", i), "OK")
		}
		s.say("rpush a-list"+strings.Repeat(" element-of-a-list-that-has-nodes", 1500), ":")
		rounds := 0
		s.inRound = func() {
			rounds++
			s.say("lpop a-list", "element")
			s.say(fmt.Sprintf("append k%02d +", rounds/2), ":")
			s.say(fmt.Sprintf("del k%02d", keys-rounds), ":")
			if rounds == 5 {
				s.losePower()
			}
		}
		var want map[string]string
		s.must(s.spread(map[spread.Step]func(){spread.Copied: func() { want, _ = s.contents("{__ns:shop__}") }}))
		if got, _ := s.contents("__ns:shop__:"); rounds < 10 || !maps.Equal(got, want) {
			s.t.Errorf("after %d rounds: got %v, want %v", rounds, got, want)
		}
	})
}

func TestClientsGoOnAfterTheirNamespaceIsSpread(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		s.say("mset a 1 b 1", "OK")
		calls, err := s.app.Stream(s.inShop)
		s.must(err)
		increment := func(sequence uint64, sent time.Time) {
			s.must(calls.Send(&kvpb.Requests{Requests: []*kvpb.Request{{
				Id: sequence, Session: &kvpb.Session{Client: 1 << 40, Sequence: sequence, FirstSentMs: uint64(sent.UnixMilli())},
				Call: &kvpb.Request_Increment{Increment: &kvpb.IncrementRequest{Key: fmt.Append(nil, "n", sequence), Delta: 1}},
			}}}))
			got, err := calls.Recv()
			if s.must(err); got.Responses[0].GetIncrement() == nil {
				s.t.Fatalf("write %d got %v", sequence, got)
			}
		}
		page := func(token []byte) *kvpb.ScanResponse {
			pages, err := s.app.Scan(s.inShop, &kvpb.ScanRequest{Limit: 1, PageToken: token})
			s.must(err)
			got, err := pages.Recv()
			s.must(err)
			return got
		}
		sent, firstPage := time.Now(), page(nil)
		for sequence := range uint64(4) {
			increment(sequence+1, sent)
		}
		watch, err := s.app.Watch(s.inShop, &kvpb.WatchRequest{Key: []byte("a")})
		s.must(err)
		established, err := watch.Recv()
		s.must(err)

		s.must(s.spread(map[spread.Step]func(){spread.Closed: func() { s.redis.Send(redistest.Encode("incr", "b")) }}))
		if got := s.redis.Answer(); got != ":2\r\n" {
			s.t.Errorf("a command in the pause got %q", got)
		}
		for sequence := range uint64(8) {
			increment(sequence+1, sent)
			s.say(fmt.Sprintf("incrby n%d 0", sequence+1), ":1")
		}
		if got := page(firstPage.NextPageToken).Records[0]; string(got.Key) != "b" {
			s.t.Errorf("the scan goes on with %v", got)
		}
		resumed, err := s.app.Watch(s.inShop, &kvpb.WatchRequest{Key: []byte("a"), ResumeToken: established.ResumeToken})
		s.must(err)
		for _, w := range []grpc.ServerStreamingClient[kvpb.WatchResponse]{watch, resumed} {
			got, err := w.Recv()
			for err == nil && len(got.Changes) == 0 {
				got, err = w.Recv()
			}
			if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_HISTORY_GONE {
				s.t.Errorf("a watch got %v, %v", got, err)
			}
		}
	})
}

func TestARegistrationOutlastsTheSpreadingOfItsNamespace(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		ctx := s.t.Context()
		kv, err := client.Open(dial.NewContext(ctx, s.site.Dial()), s.router.Addr(), client.Options{Namespace: "shop"})
		s.must(err)
		defer kv.Close()
		claim, err := coord.Register(ctx, kv, "member", []byte("here"), coord.Options{})
		s.must(err)
		s.must(s.spread(nil))
		time.Sleep(15 * time.Second) // in virtual time, beyond the TTL
		s.must(claim.Err())
		s.must(claim.Release(ctx))
		s.wantKeys("", 0)
	})
}

func TestAnAbandonedSpreadingIsReportedAndLeavesNothing(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		ctx := s.t.Context()
		s.say("mset a 1 b 1", "OK")
		s.must(s.miructl(ctx, "kv put __ns:shop__:0:mine 1"))
		admintest.ExpectExit(s.t, s.spread(nil), exit.CodeNo, "has the prefix that the namespace needs")
		s.must(s.miructl(ctx, "kv del __ns:shop__:0:mine"))

		s.killAt(spread.Closed)
		// No client meets the gate before the backup does.
		s.must(s.miructl(ctx, "backup create", s.t.TempDir()))
		s.say("del a", ":1")
		s.await(10*time.Second, func() error {
			if err := s.miructl(ctx, "cluster health"); !strings.Contains(fmt.Sprint(err), "miructl namespace spread shop") {
				return errors.Join(errors.New("health does not name the command"), err)
			}
			return nil
		})
		err := s.spread(map[spread.Step]func(){spread.Sealed: func() { s.must(s.miructl(ctx, "namespace spread shop --cancel")) }})
		if !strings.Contains(fmt.Sprint(err), "another command has taken over") {
			s.t.Fatalf("the canceled job ended with %v", err)
		}
		s.say("incr b", ":2")
		s.wantKeys("", 1)
		s.awaitHealth()

		s.killAt(spread.Copied)
		s.must(s.miructl(ctx, "namespace rm shop --yes"))
		s.wantKeys("", 0)
	})
}

func TestALateSwitchDoesNotCommitWithoutTheWritesSinceItsAbort(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		s.say("set a 1", "OK")
		if s.spread(map[spread.Step]func(){spread.Sealed: func() { s.say("incr a", ":2") }, spread.Committed: nil}) == nil {
			s.t.Fatal("the job has survived")
		}
		s.say("incr a", ":3")
		s.wantKeys("", 2)
		s.must(s.spread(nil))
		s.say("incr a", ":4")
		s.wantKeys("", 1)
	})
}

func TestAnInterruptedSpreadingLeavesNoPin(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		s.inRound = func() { s.interrupt() }
		if s.spread(nil) == nil {
			s.t.Fatal("the job has survived")
		}
		connect := func(ctx context.Context, _, addr string) (net.Conn, error) { return s.site.Dial()(ctx, addr) }
		web := http.Client{Transport: &http.Transport{DialContext: connect, DisableKeepAlives: true}}
		for _, m := range s.stores {
			page, err := web.Get("http://" + m.host + ":2/metrics")
			s.must(err)
			text, err := io.ReadAll(page.Body)
			s.must(errors.Join(err, page.Body.Close()))
			if !strings.Contains(string(text), "miruvor_store_pins 0") {
				s.t.Errorf("the store at %s has a pin", m.host)
			}
		}
	})
}

func TestASpreadingLeavesARouterWithOldRoutes(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		s.say("mset a 1 b 1", "OK")
		second, err := s.site.NewRouter(s.t.TempDir(), []string{s.driver.Addr()})
		s.must(errors.Join(err, second.Start(false)))
		defer second.Kill()
		s.tool.Endpoints = []string{s.driver.Addr()}
		s.await(time.Second, func() error {
			if !s.tool.HasNewRouter(s.t.Context(), []string{s.router.Addr()}) {
				return errors.New("the second router is unknown")
			}
			return nil
		})
		actions := map[spread.Step]func(){}
		actions[spread.Cleared] = func() {
			actions[spread.Committed] = second.(*machine).Begin(pairs.NoDrivers)
			s.losePower()
		}
		actions[spread.Moved] = s.awaitHealth
		s.must(s.spread(actions))
		s.wantKeys("__ns:shop__:", 2)
	})
}

// tapped returns a network that calls the function before each write.
func tapped(network dial.Func, before func()) dial.Func {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := network(ctx, addr)
		return tappedConn{c, before}, err
	}
}

type tappedConn struct {
	net.Conn
	before func()
}

func (c tappedConn) Write(p []byte) (int, error) {
	c.before()
	return c.Conn.Write(p)
}

func TestASpreadingNamesTheCollectionThatOutlastsTheHistory(t *testing.T) {
	slowtest.Skip(t)
	withGrowingShop(t, func(s *growingShop) {
		s.say("rpush huge"+strings.Repeat(" e", 30_000), ":")
		s.tool.Dial = tapped(s.site.Dial(), func() { time.Sleep(150 * time.Millisecond) }) // a slow link, in virtual time
		s.inRound = func() {
			s.inRound = nil
			flood := []string{"mset"}
			for i := range 100 {
				flood = append(flood, fmt.Sprint(i, strings.Repeat("k", 4000)), "")
			}
			for range 180 {
				s.redis.Do(flood...)
			}
		}
		admintest.ExpectExit(s.t, s.spread(nil), exit.CodeIncomplete, `0:huge" took`)
		s.say("llen huge", ":30000")
	})
}
