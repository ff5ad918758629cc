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
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Run starts a cluster of three stores, measures the failovers, and stops it.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	r, err := runRounds(ctx, c)
	if err != nil {
		return nil, err
	}
	return r.study(), nil
}

func runRounds(ctx context.Context, c Config) (*run, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	victim, err := c.StartMiruvor(ctx)
	if err != nil {
		return nil, err
	}
	defer victim.Stop()
	r := &run{Config: c, cluster: victim}
	defer r.close()
	if err := r.begin(ctx); err != nil {
		return nil, err
	}
	for n := range c.Rounds {
		one, err := r.round(ctx)
		if err != nil {
			return nil, fmt.Errorf("round %d: %w", n+1, err)
		}
		r.rounds = append(r.rounds, one)
		c.Say("round %d of %d: store %v led %s, back after %v at the latest, %s",
			n+1, c.Rounds, one.store, plural.Of(len(one.away), "shard"), one.longest().Round(time.Millisecond), plural.Of(one.failures(), "error"))
	}
	return r, nil
}

// run holds the state of Run.
type run struct {
	Config
	cluster *cluster.Cluster
	pd      *pd.Client
	kv      []target.KV
	rounds  []round

	outage atomic.Pointer[outage] // nil between rounds
	cancel context.CancelFunc
	busy   sync.WaitGroup // probers and callers

	probed      []ident.ShardID // ascending
	stopProbers context.CancelFunc
}

// round is the result of one outage.
type round struct {
	store  ident.StoreID
	away   map[ident.ShardID]time.Duration // of the shards that the store led
	errors map[string]int64
}

func (r *round) longest() time.Duration { return slices.Max(slices.Collect(maps.Values(r.away))) }

func (r *round) failures() (n int64) {
	for _, count := range r.errors {
		n += count
	}
	return n
}

// begin sets the load and the probers going.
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
	// The probers have their own connection, so that the background load's calls to a dead store
	// do not delay them.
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

// probeAll replaces the probers by one for each shard, unless they write to these shards already.
// A split changes the set.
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

// load has callers write until ctx ends.
func (r *run) load(ctx context.Context) error {
	l, err := load.New(load.Config{
		Target: "miruvor", Connections: r.kv[1:], Mix: "put", Callers: r.Callers, Warmup: -1, Duration: 365 * 24 * time.Hour,
	})
	if err != nil {
		return err
	}
	r.busy.Go(func() { _, _ = l.Run(ctx) }) // it only makes work; it ends with ctx
	return nil
}

func (r *run) close() {
	if r.cancel != nil {
		r.cancel()
		r.stopProbers()
	}
	r.busy.Wait()
	for _, kv := range r.kv {
		_ = kv.Close() // nothing is under way any more
	}
	if r.pd != nil {
		_ = r.pd.Close()
	}
}

// round takes the store that leads most shards away and brings it back.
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

// known is what the placement driver says of a shard.
type known struct {
	owns   partition.Range
	leader ident.StoreID
}

// awaitStable waits for full replication and returns the shards with their leaders. Reports
// are up to a second old, so they must be stable for longer than that.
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

// reportAge bounds how old a store's report to the placement driver is.
const reportAge = time.Second

// look asks the placement driver once.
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

// agreed is the leader that all replicas of a shard name, 0 if there is none.
func agreed(replicas []*pdpb.ReplicaStatus) (leader ident.PeerID) {
	for _, r := range replicas {
		named := ident.PeerID(r.GetReport().GetLeader())
		if !r.GetConnected() || named == 0 || leader != 0 && named != leader {
			return 0
		}
		leader = named
	}
	return leader
}

// busiest is the store that leads most shards, and which these are.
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
