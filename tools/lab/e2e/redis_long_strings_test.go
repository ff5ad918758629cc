package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

const (
	longStringBytes = 60 << 20
	// longStringMemory is the least --memory with which routers and stores take strings of 64 MiB.
	longStringMemory = 2 << 30
)

// longStringOf returns a value that does not compress, and differs everywhere from that of any other number.
func longStringOf(number uint64) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], number)
	value := make([]byte, longStringBytes)
	_, _ = rand.NewChaCha8(seed).Read(value) // it never fails
	return value
}

func longStringClient(t *testing.T, addr, token string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: addr, Password: token, PoolSize: 16, ReadTimeout: 5 * time.Minute, MaxRetries: -1})
	t.Cleanup(func() { c.Close() })
	return c
}

// tokenIn returns the token of a new user in a namespace.
func (c console) tokenIn(namespace string) string {
	c.run("user add " + namespace + " --namespace " + namespace + " --role readwrite --no-password")
	return c.save("token", "token create "+namespace+" app")
}

func TestEndToEndALongStringHasTheEventsOfAnyOther(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 1, 1, fewReplicas), t.TempDir()}
	writer, subscriber, cache := redistest.Dial(t, c.router.redis), redistest.Dial(t, c.router.redis), redistest.Dial(t, c.router.redis)
	value := strings.Repeat("v", 5_000_000)
	expectText(t, writer.Do("set", "k", value), "OK")
	eventually(t, time.Minute, "the router to learn the level", func() error {
		if got := writer.Do("get", "k"); len(got) < len(value) {
			return fmt.Errorf("GET replies %q", got)
		}
		return nil
	})
	c.expect("kv scan", 1, "k (bitmap)")
	expectText(t, writer.Do("config", "set", "notify-keyspace-events", "KA"), "OK")
	subscriber.Do("subscribe", "__keyspace@0__:k")
	cache.Do("hello", "3")
	expectText(t, cache.Do("client", "tracking", "on"), "OK")
	cache.Do("get", "k")
	for _, command := range [][]string{{"set", "k", value, "ex", "1000"}, {"append", "k", "x"}, {"getdel", "k"}, {"set", "k", value, "px", "1"}} {
		writer.Do(command...)
	}
	expectText(t, cache.Answer(), "invalidate")
	for _, event := range strings.Fields("set expire append del set expire expired") {
		expectText(t, subscriber.Answer(), "\r\n"+event+"\r\n")
	}
}

func TestEndToEndLongStringsAreImportedWatchedLimitedAndEvicted(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 1, 2, fewReplicas), t.TempDir()}
	value, server := strings.Repeat("0123456789", 500_000), redistest.Redis(t)
	expect := func(conn *redistest.Conn, want string, args ...string) {
		t.Helper()
		if got := conn.Do(args...); !strings.Contains(got, want) {
			t.Fatalf("%.40q: %.300q, want %.40q", args, got, want)
		}
	}
	expect(redistest.Dial(t, server), "OK", "set", "k", value)
	c.expect("import redis "+server, 0, " 0 differences")
	root := redistest.Dial(t, c.router.redis)
	expect(root, value, "get", "k")

	kv, err := client.Open(t.Context(), c.router.addr, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if got, _, err := kv.Get(ctx, []byte("k")); err != nil || string(got.Value) != value || got.Type != client.TypeString {
		t.Errorf("Get returns %d bytes of the type %v: %v", len(got.Value), got.Type, err)
	}
	if got := c.ctl("kv", "get", "k", "--raw"); got != value {
		t.Errorf("kv get --raw prints %d bytes", len(got))
	}
	readsOneVersion(t, kv, root, len(value))
	events, err := kv.StartWatch(ctx, client.Watch{Key: []byte("k"), WithTypes: true})
	commits, errOfCommits := kv.WatchCommits(ctx, client.Watch{Key: []byte("k"), WithTypes: true})
	if err != nil || errOfCommits != nil {
		t.Fatal(err, errOfCommits)
	}
	expectEvent := func(e client.Event) {
		t.Helper()
		if e.Kind != client.EventPut || e.Type != client.TypeBitmap || len(e.Value) > 0 {
			t.Errorf("a watch reports %v of the type %v with %d bytes", e.Kind, e.Type, len(e.Value))
		}
	}
	expect(root, "OK", "set", "k", value+"x")
	for e, err := range events {
		if err != nil {
			t.Fatal(err)
		}
		if e.Key != nil {
			expectEvent(e)
			break
		}
	}
	for batch, err := range commits {
		if err != nil {
			t.Fatal(err)
		}
		if len(batch.Events) > 0 {
			expectEvent(batch.Events[0])
			break
		}
	}
	expect(root, "OK", "multi")
	root.Do("get", "k")
	root.Do("del", "k")
	expect(root, value+"x\r\n:1\r\n", "exec")

	in := func(namespace, quota string) *redistest.Conn {
		c.run("namespace create "+namespace, "quota set --namespace "+namespace+quota)
		token, conn := c.tokenIn(namespace), redistest.Dial(t, c.router.redis)
		expect(conn, "OK", "auth", token)
		return conn
	}
	expect(in("tiny", " --storage 4MiB"), "OOM", "set", "k", value)
	limited, cache := in("limited", " --storage 16MiB"), in("cache", " --storage 16MiB --evict allkeys-lru")
	var last string
	for n := range 8 {
		last = limited.Do("set", fmt.Sprint(n), value)
		expect(cache, "OK", "set", fmt.Sprint(n), value)
	}
	if size := limited.Do("dbsize"); !strings.HasPrefix(last, "-OOM") || size != ":4\r\n" {
		t.Errorf("the quota has admitted %q strings, and then replied %q", size, last)
	}
	expect(limited, value, "getdel", "0")
	expectText(t, cache.Do("get", "7")[:20], "$5000000")
	eventually(t, time.Minute, "the eviction", func() error { return containsAll(cache.Do("dbsize"), ":3\r") })
}

// C44.
func TestEndToEndEightClientsMoveStringsOf60MiB(t *testing.T) {
	skipIfShort(t)
	limit := fmt.Sprintf("--memory=%d", longStringMemory)
	planned := planCluster(t, 3, 2, limit)
	planned.router.spec.Args = append(planned.router.spec.Args, limit)
	planned.begin()
	c := console{planned, t.TempDir()}
	c.run("namespace create shop")
	token := c.tokenIn("shop")
	shop := longStringClient(t, c.router.redis, token)
	expectPeaks := func(after string) {
		for _, p := range append(slices.Clone(c.stores), c.router) {
			peak := p.peakResidentBytes()
			if p != c.router {
				peak += int(p.logBytes())
			}
			t.Logf("after %s, %s has had %d MiB", after, p.spec.Name, peak/memory.MiB)
			if peak > longStringMemory {
				t.Errorf("%s has exceeded its memory", p.spec.Name)
			}
		}
	}

	moveLongStrings(t, shop, 0, func() {})
	expectPeaks("the first round")
	leader := c.stores[0]
	c.leadAllFrom(1)
	want := moveLongStrings(t, shop, 100, func() {
		leader.kill()
		leader.start()
	})
	expectPeaks("the leader's death")
	expect := func(where string, in *redis.Client) {
		t.Helper()
		for key, sum := range want {
			if got, err := in.Get(t.Context(), key).Bytes(); err != nil || sha256.Sum256(got) != sum {
				t.Fatalf("%s, %s has %d other bytes: %v", where, key, len(got), err)
			}
		}
	}
	expect("after the leader's death", shop)

	// Three strings are enough for what follows. The standby gets one of them from a delta.
	for n := 3; n < 8; n++ {
		shop.Del(t.Context(), fmt.Sprint("long/", n))
		delete(want, fmt.Sprint("long/", n))
	}
	backup := followedCluster{console: c, location: " " + c.dir + "/chain", follower: c.newFollower(c.dir + "/chain")}
	backup.follower.start()
	backup.awaitDelta()
	if err := shop.Set(t.Context(), "long/0", longStringOf(7), time.Hour).Err(); err != nil {
		t.Fatal(err)
	}
	want["long/0"] = sha256.Sum256(longStringOf(7))
	backup.awaitDelta()
	backup.follower.stop()

	server := redistest.Redis(t)
	c.run("export redis " + server + " --namespace shop")
	expect("in Redis", longStringClient(t, server, ""))
	c.run("namespace spread shop --yes")
	expect("after the spreading", shop)
	expectPeaks("everything")
	killAll(c.all()...)

	other := console{planCluster(t, 1, 2, fewReplicas, limit), t.TempDir()}
	other.pd.spec.Args = append(other.pd.spec.Args, "--raft-log=disk")
	other.stores[0].logBesideData()
	other.begin()
	standby := other.newFollower("")
	standby.spec.Args = other.words("standby follow --endpoints " + other.router.addr + backup.location)
	standby.start()
	eventually(t, 5*time.Minute, "the standby to apply a delta", func() error {
		log, _ := os.ReadFile(standby.spec.Log)
		return containsAll(string(log), "msg=applied")
	})
	other.run("standby promote" + backup.location)
	expect("on the standby", longStringClient(t, other.router.redis, token))
	other.run("backup restore" + backup.location + " --namespace shop --to-namespace restored")
	expect("after the restore", longStringClient(t, other.router.redis, other.tokenIn("restored")))
}

// moveLongStrings lets eight clients write a string each and read it back, beside small requests. It
// calls disturb after the first write, and returns the checksums of the values.
func moveLongStrings(t *testing.T, c *redis.Client, round uint64, disturb func()) map[string][32]byte {
	ctx, stop := context.WithCancel(t.Context())
	var clients, bystander sync.WaitGroup
	var written, retries atomic.Int64
	var small []time.Duration
	bystander.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			began := time.Now()
			c.Set(t.Context(), "small", "1", 0)
			c.Get(t.Context(), "small")
			small = append(small, time.Since(began))
		}
	})
	// Only a failover may make a client repeat a command.
	persist := func(do func() error) {
		for err := do(); err != nil; err = do() {
			t.Logf("round %d: %v", round, err)
			if code, _, _ := strings.Cut(err.Error(), " "); round == 0 || retries.Add(1) > 24 || code == "ERR" {
				t.Errorf("round %d: %v", round, err)
				return
			}
		}
	}
	sums := map[string][32]byte{}
	for n := range uint64(8) {
		sums[fmt.Sprint("long/", n)] = sha256.Sum256(longStringOf(round + n))
	}
	for n := range uint64(8) {
		clients.Go(func() {
			key := fmt.Sprint("long/", n)
			persist(func() error { return c.Set(ctx, key, longStringOf(round+n), 0).Err() })
			written.Add(1)
			persist(func() error {
				got, err := c.Get(ctx, key).Bytes()
				if err == nil && sha256.Sum256(got) != sums[key] {
					t.Errorf("safety violation: %s has %d other bytes", key, len(got))
				}
				return err
			})
		})
	}
	eventually(t, 5*time.Minute, "the first write", func() error {
		if written.Load() == 0 {
			return fmt.Errorf("none of round %d has ended", round)
		}
		return nil
	})
	disturb()
	clients.Wait()
	stop()
	bystander.Wait()
	slices.Sort(small)
	t.Logf("round %d: a small SET and GET took %v in the median, and at most %v", round, small[len(small)/2], small[len(small)-1])
	return sums
}

// readsOneVersion gets a long string while another client replaces it.
func readsOneVersion(t *testing.T, kv *client.Client, writer *redistest.Conn, length int) {
	t.Helper()
	writer.Do("set", "busy", strings.Repeat("a", length))
	written := make(chan struct{})
	var reader sync.WaitGroup
	reader.Go(func() {
		for last := false; !last; {
			select {
			case <-written:
				last = true
			default:
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			got, _, err := kv.Get(ctx, []byte("busy"))
			cancel()
			if err != nil || len(got.Value) != length || bytes.Count(got.Value, got.Value[:1]) != length {
				t.Errorf("Get returns %d bytes that are not one version: %v", len(got.Value), err)
				return
			}
		}
	})
	defer reader.Wait()
	defer close(written)
	for _, letter := range "bcdef" {
		writer.Do("set", "busy", strings.Repeat(string(letter), length))
	}
}
