// Package failover kills or stops a store under load, and measures the time during which shards accept no writes.
//
// One goroutine per shard writes continuously (probe.go). After a kill, a shard's outage ends with the first
// successful write sent after the store's exit. For a graceful stop, the outage is the latency of the slowest write
// during the stop.
package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Study declares the command `miruload failover`.
func Study(base *runner.Runner) runner.Study {
	r := &run{Runner: base}
	return runner.Study{
		Name:  "failover",
		Short: "Measure how long shards cannot be written when a leader dies",
		Long: `Starts a cluster of three stores under write load. Each round kills the store that
leads most shards (or stops it gracefully, with --planned) and restarts it. The
report shows how long each of its shards was unavailable.`,
		Flags: func(f *runner.Flags) {
			runner.Number(f, &r.Kills, "rounds", 100, "number of failovers").AtMost(maxKills)
			f.BoolVar(&r.Planned, "planned", false, "stop the store gracefully instead of killing it")
			runner.Number(f, &r.Callers, "callers", defaultCallers, "number of background writers").AtMost(maxCallers)
		},
		Run: func(ctx context.Context) (*result.Study, error) {
			if err := r.measure(ctx); err != nil {
				return nil, err
			}
			return r.report(), nil
		},
	}
}

const (
	defaultCallers = 64
	maxCallers     = 4096
	maxKills       = 10_000

	// backTimeout is how long the study waits for a shard to accept writes again, after its leader was killed or
	// stopped.
	backTimeout = 30 * time.Second
	// settleTimeout bounds the wait for all shards to be fully replicated and to have stable leaders, as after a
	// store's restart.
	settleTimeout = 60 * time.Second
	writeTimeout  = 10 * time.Second
	lookEvery     = 20 * time.Millisecond
)

type run struct {
	*runner.Runner
	Kills, Callers int
	Planned        bool

	cluster *cluster.Cluster
	pd      *pd.Client
	kv      []target.KV
	rounds  []round

	outage atomic.Pointer[outage] // the current outage, or nil between two failovers
	cancel context.CancelFunc
	busy   sync.WaitGroup // waits for all goroutines that write to the cluster

	// probed lists the shards whose availability is being tested by continuous writes, in ascending order.
	probed      []ident.ShardID
	stopProbers context.CancelFunc
}

// measure starts a cluster, runs all failovers, and stops the cluster.
func (r *run) measure(ctx context.Context) (err error) {
	if r.cluster, err = r.StartMiruvor(ctx); err != nil {
		return err
	}
	defer r.cluster.Stop()
	defer r.close()
	if err := r.begin(ctx); err != nil {
		return err
	}
	for n := range r.Kills {
		one, err := r.round(ctx)
		if err != nil {
			return fmt.Errorf("round %d: %w", n+1, err)
		}
		r.rounds = append(r.rounds, one)
		r.Say("round %d of %d: store %v led %s, back after %v at the latest, %s",
			n+1, r.Kills, one.store, plural.Of(len(one.away), "shard"), one.longest().Round(time.Millisecond), plural.Of(one.failures(), "error"))
	}
	return nil
}

// round is the result of killing or stopping one store once.
type round struct {
	store ident.StoreID
	// The map "away" holds the downtime of each shard that had its leader on this store.
	away   map[ident.ShardID]time.Duration
	errors map[string]int64
}

func (r *round) longest() time.Duration { return slices.Max(slices.Collect(maps.Values(r.away))) }

func (r *round) failures() (n int64) {
	for _, count := range r.errors {
		n += count
	}
	return n
}

// begin starts the background load. It also starts one goroutine per shard, which tests the shard's availability by
// writing continuously.
func (r *run) begin(ctx context.Context) error {
	ready, err := r.cluster.Ready()
	if err != nil {
		return err
	}
	if r.pd, err = pd.Open(ready.PDs(), pd.Options{}); err != nil {
		return err
	}
	shards, err := r.awaitStable(ctx)
	if err != nil {
		return err
	}
	// Open two connections. One carries the background load. The other carries the probes. On a shared connection,
	// background calls to a dead store could delay the probes.
	for range 2 {
		kv, err := target.Open(ctx, "miruvor", target.Options{Endpoints: ready.Endpoints("miruvor"), Callers: r.Callers})
		if err != nil {
			return err
		}
		r.kv = append(r.kv, kv)
	}
	ctx, r.cancel = context.WithCancel(ctx)
	r.probeAll(ctx, shards)
	return r.load(ctx)
}

// probeAll makes sure that each shard has a prober: a goroutine that detects outages by writing to the shard
// continuously. If the set of shards has changed, for example through a split, all probers are restarted.
func (r *run) probeAll(ctx context.Context, shards map[ident.ShardID]known) {
	ids := slices.Sorted(maps.Keys(shards))
	if slices.Equal(ids, r.probed) {
		return
	}
	if r.stopProbers != nil {
		r.stopProbers()
	}
	ctx, r.stopProbers = context.WithCancel(ctx)
	r.probed = ids
	for id, s := range shards {
		key := keyOf(s.owns)
		r.busy.Go(func() { r.probe(ctx, r.kv[0], id, key) })
	}
}

// load writes random keys in the background until ctx ends.
func (r *run) load(ctx context.Context) error {
	l, err := load.New(load.Config{
		Target: "miruvor", Connections: r.kv[1:], Mix: "put", Callers: r.Callers, Warmup: -1, Duration: 365 * 24 * time.Hour,
	})
	if err != nil {
		return err
	}
	r.busy.Go(func() { _, _ = l.Run(ctx) }) // this load is not measured, and ends with ctx
	return nil
}

func (r *run) close() {
	if r.cancel != nil {
		r.cancel()
		r.stopProbers()
	}
	r.busy.Wait()
	for _, kv := range r.kv {
		_ = kv.Close() // An error from Close does not matter, because all requests have ended.
	}
	if r.pd != nil {
		_ = r.pd.Close()
	}
}

// round runs one failover. It kills or stops the store that leads most shards, waits until those shards accept writes
// again, and restarts the store.
func (r *run) round(ctx context.Context) (round, error) {
	shards, err := r.awaitStable(ctx)
	if err != nil {
		return round{}, err
	}
	r.probeAll(ctx, shards)
	store, led := busiest(shards)
	out := newOutage()
	r.outage.Store(out)
	defer r.outage.Store(nil)
	if err := r.takeAway(ctx, store); err != nil {
		return round{}, err
	}
	out.gone()
	if err := r.await(ctx, backTimeout, func(context.Context) error {
		if !out.back(led) {
			return fmt.Errorf("shards of store %v are not written: %v", store, led)
		}
		return nil
	}); err != nil {
		return round{}, err
	}
	one := out.end(store, led, r.Planned)
	return one, r.cluster.Restart(ctx, uint64(store))
}

func (r *run) takeAway(ctx context.Context, store ident.StoreID) error {
	if r.Planned {
		return r.cluster.Terminate(ctx, uint64(store))
	}
	return r.cluster.Kill(ctx, uint64(store))
}

// The type "known" holds what the placement driver knows about a shard: the shard's range and its leader's store.
type known struct {
	owns   partition.Range
	leader ident.StoreID
}

// awaitStable waits until all shards are fully replicated, and no leader has changed for two seconds. It returns the
// shards with their leaders. The two seconds are needed because the placement driver can learn of a new leader a
// second late.
func (r *run) awaitStable(ctx context.Context) (map[ident.ShardID]known, error) {
	var last map[ident.ShardID]known
	since := time.Now()
	err := r.await(ctx, settleTimeout, func(ctx context.Context) error {
		shards, err := r.look(ctx)
		if err != nil || !maps.Equal(shards, last) {
			last, since = shards, time.Now()
		}
		if err == nil && time.Since(since) < 2*reportAge {
			err = errors.New("the leaders have just changed")
		}
		return err
	})
	return last, err
}

// reportAge is how far out of date the placement driver's view of a store can be, because stores report only
// periodically.
const reportAge = time.Second

// look returns the shards with their leaders. It fails unless the cluster is healthy, with all stores up and all
// shards fully replicated.
func (r *run) look(ctx context.Context) (map[ident.ShardID]known, error) {
	status, err := r.pd.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	if status.StoresUp < status.StoresTotal || status.ShardsFullyReplicated < status.ShardsTotal || len(status.Findings) > 0 {
		return nil, fmt.Errorf("the cluster has not recovered: %v", status)
	}
	list, err := r.pd.ListShards(ctx)
	if err != nil {
		return nil, err
	}
	shards := map[ident.ShardID]known{}
	for _, s := range list.Shards {
		leader := agreed(s.Replicas)
		if leader == 0 {
			return nil, fmt.Errorf("the replicas of shard %d do not agree on a leader: %v", s.GetShard().GetId(), s.Replicas)
		}
		owns := s.GetShard().GetRange()
		shards[ident.ShardID(s.GetShard().GetId())] = known{
			partition.Range{First: partition.Hash(owns.GetFirst()), Last: partition.Hash(owns.GetLast())}, leader.Store(),
		}
	}
	return shards, nil
}

// agreed returns the leader that all replicas of a shard report. It returns 0 if the replicas disagree, or if a
// replica is disconnected or knows no leader.
func agreed(replicas []*pdpb.ReplicaStatus) (leader ident.PeerID) {
	for _, r := range replicas {
		named := ident.PeerID(r.GetReport().GetLeader())
		if !r.GetConnected() || named == 0 || (leader != 0 && named != leader) {
			return 0
		}
		leader = named
	}
	return leader
}

// busiest returns the store that leads most shards, and those shards.
func busiest(shards map[ident.ShardID]known) (ident.StoreID, []ident.ShardID) {
	by := map[ident.StoreID][]ident.ShardID{}
	for id, s := range shards {
		by[s.leader] = append(by[s.leader], id)
	}
	most := slices.MaxFunc(slices.Sorted(maps.Keys(by)), func(a, b ident.StoreID) int { return cmp.Compare(len(by[a]), len(by[b])) })
	slices.Sort(by[most])
	return most, by[most]
}

// await repeats a check until it succeeds.
func (r *run) await(ctx context.Context, within time.Duration, holds func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		err := holds(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return fmt.Errorf("timed out after %v: %w", within, errors.Join(err, context.Cause(ctx)))
		}
	}
}
