package simtest

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/shard/keys"
)

const (
	stores, firstShards, maxShards = 3, 3, 16
	clients, callsPerClient        = 8, 25
	tick                           = 10 * time.Millisecond
	// Stores list the transactions that are older than abandonedAfter once a second (X9).
	abandonedAfter = 3 * time.Second
)

// world is one seed: a cluster, two routers and their clients.
type world struct {
	t         *testing.T
	seed      uint64
	faults    faults
	cluster   *routertest.Cluster
	snapshots snapshots
	// user is nil unless the routers have the default settings, and are judged as one Redis.
	user *userScene
	// timeout is the routers' time for a command.
	timeout time.Duration
	// leases is nil unless the calls are about expiring keys.
	leases *leases
	// calm ends the faults.
	calm atomic.Bool
	// order numbers the calls and replies. Several may share one virtual time.
	order atomic.Int64
	// stopping counts the routers that are being stopped.
	stopping sync.WaitGroup
	// historyFrom has the first position of each shard, by its ID. The goroutine of run owns it.
	historyFrom []*kvpb.FeedPosition

	mu      sync.Mutex
	random  *rand.Rand
	counts  counts
	routers [2]*router
	// brokenUntil and earlierReads belong to network_test.go.
	brokenUntil  map[ident.ShardID]time.Time
	earlierReads map[string]*kvpb.Response
}

func newWorld(t *testing.T, seed uint64, f faults) *world { return newWorldOf(t, seed, f, nil) }

func newWorldOf(t *testing.T, seed uint64, f faults, user *userScene) *world {
	w := &world{
		t: t, seed: seed, faults: f, user: user, cluster: routertest.NewOffline(stores, firstShards),
		random: rand.New(rand.NewPCG(seed, 0)), counts: counts{}, snapshots: snapshots{marked: map[[2]uint64]uint64{}},
		brokenUntil: map[ident.ShardID]time.Time{}, earlierReads: map[string]*kvpb.Response{},
	}
	w.timeout = w.between(time.Second, 7*time.Second) // on both sides of the limit of an attempt (X1)
	for _, id := range w.cluster.Shards() {
		w.recordHistory(id)
	}
	for i := range w.routers {
		w.replaceRouter(i)
	}
	return w
}

// pipelines lets every fifth seed keep the order of all commands (X28).
func (w *world) pipelines() string {
	if w.seed%5 == 4 {
		return resp.PipelinesOrdered
	}
	return resp.PipelinesConcurrent
}

// wideAfterKeys lets every other seed with a namespace take a script of three keys as wide (X30).
func (w *world) wideAfterKeys() int {
	if w.seed%6 == 5 {
		return 2
	}
	return 0
}

// patience is how long a client waits for the replies to a pipeline of so many calls.
func (w *world) patience(calls int) time.Duration {
	timeouts := 3
	if w.wideAfterKeys() > 0 {
		timeouts = 6 // a wide job has six times the time, and the jobs behind it wait (X30)
	}
	return time.Duration(timeouts*calls+1) * w.timeout
}

// run lets the clients make their calls during the faults, and returns what they and the stores saw.
func (w *world) run() *history {
	calls := make([][]*call, clients)
	w.injectFaultsDuring(clients, func(i int) { calls[i] = newClient(w, i).run() })
	h := &history{calls: slices.Concat(calls...), writers: w.writers(), leases: w.leases, expiryOf: map[string]*call{}}
	w.stop()
	return h
}

// injectFaultsDuring runs some clients, and returns once they have ended and the cluster is quiet.
func (w *world) injectFaultsDuring(count int, client func(number int)) {
	var running atomic.Int64
	running.Store(int64(count))
	for i := range count {
		go func() {
			defer running.Add(-1)
			client(i)
		}()
	}
	for n := 0; running.Load() > 0; n++ {
		time.Sleep(tick)
		w.injectFault()
		if n%int(time.Second/tick) == 0 {
			w.listAbandoned()
		}
	}
	w.calm.Store(true)
	w.awaitQuiet()
}

func (w *world) stop() {
	for i := range w.routers {
		w.router(i).kill()
	}
	w.stopping.Wait()
	time.Sleep(time.Minute) // the last timers fire
}

func (w *world) injectFault() {
	shards := w.cluster.Shards()
	id := shards[w.intN(len(shards))]
	switch {
	case w.odds(w.faults.election):
		w.cluster.Lead(id, 0)
		w.electLater(id)
	case len(shards) < maxShards && w.odds(w.faults.split):
		w.split(id)
	case w.odds(w.faults.death):
		w.count("death")
		w.router(1).kill()
		w.replaceRouter(1)
	}
}

// electLater ends most elections before a shard counts as leaderless (X26). Routers hear of the result
// from the placement driver later.
func (w *world) electLater(id ident.ShardID) {
	longest := 100 * time.Millisecond
	if w.odds(4) {
		longest = w.timeout
	}
	time.AfterFunc(w.between(time.Millisecond, longest), func() {
		w.cluster.Lead(id, ident.StoreID(1+w.intN(stores)))
		time.AfterFunc(w.between(time.Millisecond, 300*time.Millisecond), w.cluster.Publish)
	})
}

func (w *world) split(id ident.ShardID) {
	first, second, ok := w.cluster.TrySplit(id)
	if !ok {
		return
	}
	w.count("split")
	for _, child := range []ident.ShardID{first, second} {
		w.recordHistory(child)
		w.electLater(child)
	}
}

func (w *world) replaceRouter(i int) {
	started := startRouter(w)
	w.mu.Lock()
	w.routers[i] = started
	routers := slices.DeleteFunc(slices.Clone(w.routers[:]), func(r *router) bool { return r == nil })
	w.mu.Unlock()
	var reports []*pdpb.RouterReport
	for _, r := range routers {
		reports = append(reports, &pdpb.RouterReport{RedisAddr: "redis:1", PeerId: r.mesh.ID(), PeerAddr: r.mesh.ID()})
	}
	for _, r := range routers {
		r.mesh.SetRouters(1, reports)
	}
}

func (w *world) listAbandoned() {
	old := &kvpb.OpenTxnsRequest{MinAgeMs: uint64(abandonedAfter.Milliseconds())}
	for _, id := range w.cluster.Shards() {
		list := w.cluster.Inspect(id, &kvpb.Request{Call: &kvpb.Request_OpenTxns{OpenTxns: old}})
		if len(list.GetOpenTxns().GetTxns()) > 0 {
			w.count("adopted")
			w.router(w.intN(len(w.routers))).dispatcher.Adopt(list)
		}
	}
}

// awaitQuiet waits until all late messages have arrived, and all transactions are finished and forgotten.
func (w *world) awaitQuiet() {
	time.Sleep(2 * w.timeout) // on the fake clock
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(time.Second) {
		if parts, commits := w.cluster.OpenTxns(); parts+commits == 0 {
			return
		}
		w.listAbandoned()
	}
	parts, commits := w.cluster.OpenTxns()
	w.t.Errorf("%d prepared parts and %d commits remain a minute after the last fault", parts, commits)
}

// recordHistory must be called for each shard in the order of the IDs, before its first write.
func (w *world) recordHistory(id ident.ShardID) {
	w.historyFrom = append(w.historyFrom, w.changes(id, nil).Reached)
}

func (w *world) changes(id ident.ShardID, after *kvpb.FeedPosition) *kvpb.FeedPageResponse {
	page := &kvpb.FeedPageRequest{After: after, MaxBytes: 1 << 20}
	response := w.cluster.Inspect(id, &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: page}})
	if d := response.GetError(); d != nil {
		w.t.Fatal(d)
	}
	return response.GetFeedPage()
}

// writers returns the tokens that each key has taken, in order. A key that grows shows them itself. Those
// of a register are in the histories of its shards, of which a parent has a lower ID than its children.
func (w *world) writers() map[string][]string {
	writers := map[string][]string{}
	for i, first := range w.historyFrom {
		page := keys.Page{Bytes: w.changes(ident.ShardID(i+1), first).Changes}
		for len(page.Bytes) > 0 {
			var c keys.Change
			if err := page.Next(&c); err != nil {
				w.t.Fatal(err)
			}
			if key := string(c.Key); kindOf(key) == register {
				writers[key] = append(writers[key], string(c.Value))
			}
		}
	}
	reader := newClient(w, 0)
	defer reader.disconnect()
	for _, key := range allKeys {
		if kindOf(key) == register {
			continue
		}
		c := single(access{key: key})
		reader.send(c)
		if c.outcome != succeeded {
			w.t.Errorf("after the last fault: %v", c)
		}
		tokens := strings.SplitAfter(c.accesses[0].result, tokenEnd)
		writers[key] = tokens[:len(tokens)-1]
	}
	return writers
}

func (w *world) router(i int) *router {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.routers[i]
}

func (w *world) count(event string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[event]++
}

// odds is true once in n times, and never for zero or after the faults have ended.
func (w *world) odds(n int) bool { return n > 0 && !w.calm.Load() && w.intN(n) == 0 }

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.intN(int(most-least)))
}

func (w *world) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}
