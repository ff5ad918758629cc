package chaos

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// The branches of the bank test ranges. Each is a prefix with the capital in at most mostOpen accounts, which clerks
// open and close in transactions that scan it. Both rules must hold in every snapshot and backup, and in the scan of
// every transaction that commits. Caches follow the branches (bank_caches.go).
//
// The branches are in a namespace, which is spread over all shards beside the fault in the middle of the run. From
// then on, only the branch with a tag is in one shard.
const (
	branchNamespace = "branches"
	plainBranch     = "branch/"
	taggedBranch    = "{till}"
	mostOpen        = 3
	// longBalance is the length of every other balance. A watch needs a kept value for it (F24).
	longBalance = 300
)

var branches = []string{plainBranch, taggedBranch}

// branchCounts says how much a run has checked.
type branchCounts struct{ scans, snapshots, batches atomic.Int64 }

func openBranches(ctx context.Context, router *process) (*client.Client, error) {
	return client.Open(ctx, router.entry.GRPC, client.Options{Namespace: branchNamespace})
}

// foundBranches puts the capital into the first account of each branch.
func (c *cluster) foundBranches(ctx context.Context) error {
	if err := c.createNamespaces(ctx, keyspace.Namespace{Name: branchNamespace}); err != nil {
		return err
	}
	return launch.Await(ctx, startTakes, func(ctx context.Context) error {
		kv, err := openBranches(ctx, c.router)
		if err != nil {
			return err
		}
		defer kv.Close()
		for _, prefix := range branches {
			if _, err := kv.Put(ctx, []byte(prefix+"first"), fmt.Append(nil, capital)); err != nil {
				return err
			}
		}
		return nil
	})
}

// besideSpreading wraps a fault so that the namespace of the branches is spread meanwhile. If the fault ends the
// command, it is run again.
func besideSpreading(do fault) fault {
	return func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		ended := make(chan error, 1)
		go func() {
			ended <- launch.Await(ctx, 3*mendTakes, func(ctx context.Context) error {
				_, err := c.miructl(ctx, c.router, "namespace", "spread", branchNamespace, "--yes", "--ignore-free-space")
				return err
			})
		}()
		said, err := do(ctx, c, r)
		if failed := <-ended; failed != nil && err == nil {
			err = Found{"the namespace is not spread: " + failed.Error()}
		}
		c.namespaces[slices.Index(c.namespaces, keyspace.Namespace{Name: branchNamespace})].Spread = true
		return said + ", beside a spreading", err
	}
}

// checkRestoredBranches checks the rules in a restored backup. It then removes the namespace, because the next backup
// may have it in the other layout.
func (c *cluster) checkRestoredBranches(ctx context.Context) error {
	kv, err := openBranches(ctx, c.router)
	if err != nil {
		return err
	}
	defer kv.Close()
	for _, prefix := range branches {
		restored, err := branchOf(kv.Scan(ctx, client.Range{Prefix: []byte(prefix)}))
		if err != nil {
			return err
		}
		if err := restored.Check(capital, mostOpen); err != nil {
			return Found{fmt.Sprintf("in a restored backup of %s, %v", prefix, err)}
		}
	}
	_, err = c.miructl(ctx, c.router, "namespace", "rm", branchNamespace, "--yes")
	return err
}

// clerkGroup runs the clients of the branches during one fault: for each branch a cache, and a clerk at each router.
type clerkGroup struct {
	counts    *branchCounts
	clerks    []*clerk
	caches    []*cache
	found     atomic.Pointer[Found] // the first violation
	finishing atomic.Bool

	cancel  context.CancelFunc
	calling sync.WaitGroup
	clients []*client.Client
}

// clerk is a client of one branch that makes one call at a time.
type clerk struct {
	group    *clerkGroup
	kv       *client.Client
	prefix   string
	failure  atomic.Pointer[error] // the error of the latest failed call
	finished atomic.Bool
}

// startClerks starts the clients of the branches. inOneShard says that the namespace keeps one shard in this round.
func startClerks(ctx context.Context, c *cluster, r *rand.Rand, counts *branchCounts, inOneShard bool) (*clerkGroup, error) {
	g := &clerkGroup{counts: counts}
	ctx, g.cancel = context.WithCancel(ctx)
	for _, router := range c.entries() {
		kv, err := openBranches(ctx, router)
		if err != nil {
			g.stop()
			return nil, err
		}
		g.clients = append(g.clients, kv)
		for _, prefix := range branches {
			k, source := &clerk{group: g, kv: kv, prefix: prefix}, rand.New(rand.NewPCG(r.Uint64(), 0))
			g.clerks = append(g.clerks, k)
			g.calling.Go(func() { k.work(ctx, source) })
		}
	}
	for _, prefix := range branches {
		x := &cache{group: g, kv: g.clients[r.IntN(len(g.clients))], prefix: prefix, inOneShard: inOneShard || prefix == taggedBranch}
		source := rand.New(rand.NewPCG(r.Uint64(), 0))
		g.caches = append(g.caches, x)
		g.calling.Go(func() { x.work(ctx, source) })
	}
	return g, nil
}

// stop may be called more than once.
func (g *clerkGroup) stop() {
	g.cancel()
	g.calling.Wait()
	for _, kv := range g.clients {
		_ = kv.Close()
	}
	g.clients = nil
}

// judge records the verdict on something that a client has seen.
func (g *clerkGroup) judge(what, prefix string, broken error) {
	if broken != nil {
		g.found.CompareAndSwap(nil, &Found{fmt.Sprintf("in %s of %s, %v", what, prefix, broken)})
	}
}

func (g *clerkGroup) violation() error {
	if found := g.found.Load(); found != nil {
		return *found
	}
	return nil
}

// finish tells the clerks to stop after one more commit. Poll it: it returns nil once they have stopped, and each cache
// equals a new snapshot.
func (g *clerkGroup) finish(ctx context.Context) error {
	g.finishing.Store(true)
	if err := g.violation(); err != nil {
		return launch.Fatal(err)
	}
	for _, k := range g.clerks {
		if k.finished.Load() {
			continue
		}
		if last := k.failure.Load(); last != nil {
			return fmt.Errorf("a clerk of %s has not committed; its last failure: %w", k.prefix, *last)
		}
		return fmt.Errorf("a clerk of %s has not committed", k.prefix)
	}
	for _, x := range g.caches {
		if err := x.checkCaughtUp(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (k *clerk) work(ctx context.Context, r *rand.Rand) {
	for ctx.Err() == nil && !k.finished.Load() {
		began, last := time.Now(), k.group.finishing.Load()
		call, cancel := context.WithTimeout(ctx, callTimeout)
		var err error
		if last || r.IntN(3) > 0 {
			err = k.transact(call, r)
		} else {
			_, err = k.group.readSnapshot(call, k.kv, k.prefix)
		}
		cancel()
		if err != nil {
			k.failure.Store(&err)
		}
		k.finished.Store(last && err == nil)
		sleepRandom(r, 5, 10+min(500, int(time.Since(began).Milliseconds())))
	}
}

func (k *clerk) transact(ctx context.Context, r *rand.Rand) error {
	var scanned verdict.Branch
	err := k.kv.Transact(ctx, func(tx *client.Tx) (err error) {
		if scanned, err = branchOf(tx.Scan(client.Range{Prefix: []byte(k.prefix)})); err != nil {
			return err
		}
		return k.change(tx, scanned, r)
	})
	if err == nil {
		k.group.counts.scans.Add(1)
		k.group.judge("a committed scan", k.prefix, scanned.Check(capital, mostOpen))
	}
	return err
}

// change makes a random change that keeps the rules, if the scan has shown one moment. Opening an account writes no
// other, so only the comparison of the range keeps two clerks from opening the last one.
func (k *clerk) change(tx *client.Tx, scanned verdict.Branch, r *rand.Rand) error {
	names := slices.Sorted(maps.Keys(scanned))
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	put := func(name string, balance int64, options ...client.WriteOption) {
		tx.Put([]byte(name), fmt.Appendf(nil, "%0*d", r.IntN(2)*longBalance, balance), options...)
	}
	fresh := fmt.Sprint(k.prefix, r.Uint32())
	switch x := r.IntN(8); {
	case x == 0: // only audit
	case len(names) < mostOpen && x == 1:
		put(fresh, 0, client.TTL(time.Duration(1+r.IntN(300))*time.Millisecond))
	case len(names) < mostOpen:
		put(fresh, 0)
	case x == 1:
		if _, err := tx.DeleteRange(client.Range{Prefix: []byte(k.prefix)}); err != nil {
			return err
		}
		put(fresh, capital)
	case x < 5:
		tx.Delete([]byte(names[0]))
		put(names[1], scanned[names[0]].Balance+scanned[names[1]].Balance)
	default:
		amount := drawAmount(r)
		put(names[0], scanned[names[0]].Balance-amount)
		put(names[1], scanned[names[1]].Balance+amount)
	}
	return nil
}

func (g *clerkGroup) readSnapshot(ctx context.Context, kv *client.Client, prefix string) (verdict.Branch, error) {
	s, err := kv.Snapshot(ctx, client.Range{Prefix: []byte(prefix)})
	if err != nil {
		return nil, err
	}
	return g.readAndClose(ctx, s, prefix)
}

func (g *clerkGroup) readAndClose(ctx context.Context, s *client.Snapshot, prefix string) (verdict.Branch, error) {
	defer s.Close()
	shown, err := branchOf(s.Scan(ctx, client.Range{}))
	if err == nil {
		g.counts.snapshots.Add(1)
		g.judge("a snapshot", prefix, shown.Check(capital, mostOpen))
	}
	return shown, err
}

func branchOf(records iter.Seq2[client.Record, error]) (verdict.Branch, error) {
	b := verdict.Branch{}
	for record, err := range records {
		account, malformed := accountOf(record)
		if err := errors.Join(err, malformed); err != nil {
			return nil, err
		}
		b[string(record.Key)] = account
	}
	return b, nil
}

func accountOf(r client.Record) (verdict.Account, error) {
	balance, err := protocols.Balance(string(r.Value))
	return verdict.Account{Balance: balance, Version: r.Version, Expires: !r.Expiry.IsZero()}, err
}
