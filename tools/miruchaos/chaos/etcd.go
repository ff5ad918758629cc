package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

const (
	etcdNamespace   = "tenant-etcd"
	etcdLeasePrefix = "lease/"
)

// etcdRun tests an etcd beside any workload. Each round has clients of its own (etcd_round.go), and one checker sees them all.
type etcdRun struct {
	cluster *cluster
	checker *verdict.Etcd
	clients []*protocols.Etcd // one for each entry
	// shard is the etcd's shard at the end of the previous round.
	shard *metapb.Shard
	// boots is the sum of the stores' boot numbers at that time.
	boots uint64
	// restored is set by a fault that has restored the etcd in this round.
	restored bool

	writes           counts
	jumps            int
	values           atomic.Int64 // gives each value and each lease's key a unique number
	events, renewals atomic.Int64
}

func startEtcd(ctx context.Context, c *cluster) (*etcdRun, error) {
	err := launch.Await(ctx, startTakes, func(ctx context.Context) error {
		_, err := c.miructl(ctx, c.router, "namespace", "create", etcdNamespace, "--etcd")
		return err
	})
	if err != nil {
		return nil, err
	}
	c.namespaces = append(c.namespaces, keyspace.Namespace{Name: etcdNamespace})
	revision, _, err := c.listEtcd(ctx)
	if err != nil {
		return nil, err
	}
	e := &etcdRun{cluster: c, checker: verdict.NewEtcd(revision), writes: counts{}}
	if e.shard, err = c.etcdShard(ctx); err != nil {
		return nil, err
	}
	if e.boots, err = c.sumOfBoots(ctx); err != nil {
		return nil, err
	}
	for _, p := range c.entries() {
		client, err := protocols.OpenEtcd(p.entry)
		if err != nil {
			e.stop()
			return nil, err
		}
		client.Checker, e.clients = e.checker, append(e.clients, client)
	}
	return e, nil
}

func (e *etcdRun) stop() {
	for _, client := range e.clients {
		_ = client.Close() // only the errors of requests matter to the test
	}
}

// beside runs the etcd's clients during a round of another workload, which must inject the fault that it gets. The etcd is judged
// only if that workload finds nothing.
func (e *etcdRun) beside(ctx context.Context, next namedFault, r *rand.Rand, run func(namedFault) error) error {
	round := e.startRound(ctx, r)
	defer round.stop()
	do := next.do
	next.do = func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		defer round.repaired.Store(true)
		return do(ctx, c, r)
	}
	if err := run(next); err != nil {
		return err
	}
	return round.check(ctx, next.class == ofLoss || e.cluster.config.Changes)
}

// causeOfJump compares the etcd's shard with that of the previous round. Each recovery and each split begins a generation.
func (e *etcdRun) causeOfJump(now *metapb.Shard) verdict.Cause {
	generations := now.Generation - e.shard.Generation
	switch {
	case e.restored:
	case now.Id == e.shard.Id && generations == 0, now.Parent == e.shard.Id && generations == 1:
		return verdict.NoCause
	case now.Id != e.shard.Id && now.Parent != e.shard.Id: // There were at least two splits.
		if generations == 2 {
			return verdict.NoCause
		}
		return verdict.PossibleCause
	}
	return verdict.CertainCause
}

func (c *cluster) sumOfBoots(ctx context.Context) (sum uint64, _ error) {
	pd := c.placement()
	defer pd.Close()
	err := launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		list, err := pd.ListStores(ctx)
		for _, s := range list.GetStores() {
			sum += s.Store.Boot
		}
		return err
	})
	return sum, err
}

func (c *cluster) etcdShard(ctx context.Context) (*metapb.Shard, error) {
	shards, err := c.shards(ctx)
	begun := slices.DeleteFunc(shards, func(s *metapb.Shard) bool { return s.Generation == 0 })
	if shard := shardAt(begun, uint32(partition.Of(keyspace.EtcdPrefix(etcdNamespace)))); shard != nil {
		return shard, nil
	}
	return nil, errors.Join(errors.New("no shard has the etcd"), err)
}

// finish waits until the abandoned leases of all rounds have ended. The etcd no longer changes afterwards.
func (e *etcdRun) finish(ctx context.Context) error {
	c := e.cluster
	err := c.expect(ctx, "an abandoned lease of the etcd does not end", func(ctx context.Context) error {
		_, keys, err := e.clients[0].List(ctx, etcdLeasePrefix)
		if len(keys) > 0 {
			return fmt.Errorf("%s is still there", keys[0].Key)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("round %d, at its end: %w", c.config.Rounds, err)
	}
	if e.writes["etcd"].Acknowledged == 0 || e.events.Load() == 0 || e.renewals.Load() == 0 {
		return errors.New("the etcd had no write, no event or no renewal, so it was not tested")
	}
	return nil
}

func (e *etcdRun) report() {
	fmt.Fprintf(e.cluster.config.Out, "the etcd: %v; %s without a gap, %s, %s\n",
		e.writes.all(), plural.Of(e.events.Load(), "event"), plural.Of(e.renewals.Load(), "renewal"), plural.Of(e.jumps, "jump"))
}

// checkCopy checks the etcd of a cluster that a restore or promotion has filled. If "complete" is set, the copy must have the
// present keys with their revisions.
func (e *etcdRun) checkCopy(ctx context.Context, other *cluster, complete bool) error {
	before := e.checker.Highest()
	revision, got, err := other.listEtcd(ctx)
	if err != nil {
		return err
	}
	if err := e.checker.CheckCopy(before, revision, got); err != nil {
		return Found{"the etcd: " + err.Error()}
	}
	if !complete {
		return nil
	}
	_, want, err := e.cluster.listEtcd(ctx)
	if err == nil && !slices.Equal(got, want) {
		return Found{fmt.Sprintf("the copy of the etcd has %v, and should have %v", got, want)}
	}
	return err
}

func (c *cluster) listEtcd(ctx context.Context) (revision int64, keys []verdict.Change, _ error) {
	client, err := protocols.OpenEtcd(c.router.entry)
	if err != nil {
		return 0, nil, err
	}
	defer client.Close()
	err = c.expect(ctx, "the etcd cannot be read", func(ctx context.Context) (err error) {
		revision, keys, err = client.List(ctx, "")
		return err
	})
	return revision, keys, err
}

// restoreEtcd returns the etcd to a recent backup while its clients run, and half of the time kills a process meanwhile. The
// clients of the other protocols must not notice the restore.
func restoreEtcd(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	said, dir := "restored the etcd", filepath.Join(c.dir, fmt.Sprint("etcd-backup-", c.round))
	if _, err := c.miructl(ctx, c.router, "backup", "create", "--cut=require", dir); err != nil {
		return said, err
	}
	sleepRandom(r, 100, 900)
	c.etcd.restored = true
	restore := func(ctx context.Context) error {
		_, err := c.miructl(ctx, c.router, "backup", "restore", dir, "--namespace", etcdNamespace, "--replace", "--yes")
		return err
	}
	if r.IntN(2) == 0 {
		return said, restore(ctx)
	}
	first := make(chan error)
	go func() { first <- restore(ctx) }()
	sleepRandom(r, 0, 500)
	killed, err := kill(ctx, c, r)
	if said += ", and " + killed; <-first == nil || err != nil {
		return said, err
	}
	return said, c.expect(ctx, "the restore cannot be repeated", restore)
}
