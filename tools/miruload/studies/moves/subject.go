package moves

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	stores                = 4
	keyBytes              = 16
	batchKeys, batchBytes = 1024, 256 << 10
	missedDivisor         = 4
	stepTimeout           = 30 * time.Minute
)

// subject is the cluster for one build and one size of values.
type subject struct {
	study         *study
	build, binDir string
	valueBytes    int

	cluster *cluster.Cluster
	pd      *pdclient.Client
	kv      target.KV
	shard   *pdpb.ShardStatus
	// The stores, by their role in the shard.
	leader, follower, empty uint64
}

func (s *subject) String() string { return fmt.Sprintf("values of %d B, %s", s.valueBytes, s.build) }

func (s *subject) start(ctx context.Context) (err error) {
	if s.cluster, err = s.study.Own(cluster.Miruvor(ctx, s.binDir, fmt.Sprint("--stores=", stores), "--shards=1")); err != nil {
		return err
	}
	if s.pd, err = s.cluster.OpenPD(); err != nil {
		return err
	}
	s.study.Defer(func() { _ = s.pd.Close() })
	for _, name := range []string{"balance", "leaders"} {
		if err := s.pd.Placement().SteerScheduler(ctx, &pdpb.SteerSchedulerRequest{Name: name, Pause: true}); err != nil {
			return err
		}
	}
	if s.kv, err = s.study.ConnectGo(ctx, s.cluster); err != nil {
		return err
	}
	return s.write(ctx, s.study.shardBytes)
}

// write puts the first keys, in order, which causes few compactions.
func (s *subject) write(ctx context.Context, bytes int) error {
	kv, err := client.Open(ctx, s.cluster.Endpoints("miruvor")[0], client.Options{})
	if err != nil {
		return err
	}
	defer kv.Close()
	keys, step := bytes/(keyBytes+s.valueBytes), min(batchKeys, batchBytes/s.valueBytes)
	for first := 0; first < keys; first += step {
		batch := make([]client.Op, min(step, keys-first))
		for i := range batch {
			value := make([]byte, s.valueBytes)
			workload.Filler(value, rand.Uint64())
			batch[i] = client.PutOp(fmt.Appendf(nil, "%0*d", keyBytes, first+i), value)
		}
		if err := runner.WriteBatch(ctx, kv, batch); err != nil {
			return err
		}
	}
	return nil
}

// readRoles fails while the shard's members change.
func (s *subject) readRoles(ctx context.Context) error {
	list, err := s.pd.ListShards(ctx)
	if err != nil {
		return err
	}
	s.shard = list.Shards[0]
	s.leader = uint64(ident.PeerID(s.shard.Route.GetLeader()).Store())
	hosts := s.shard.Shard.Stores
	if len(hosts) != stores-1 || appliedOn(s.shard, s.leader) == 0 {
		return fmt.Errorf("the shard is on the stores %v, and its leader on store %d", hosts, s.leader)
	}
	for id := uint64(1); id <= stores; id++ {
		if !slices.Contains(hosts, id) {
			s.empty = id
		} else if id != s.leader {
			s.follower = id
		}
	}
	return nil
}

func (s *subject) costOfMove(ctx context.Context) (sample, error) {
	began := time.Now()
	cpu, err := s.cpuOf(func() error { return s.move(ctx) }, s.leader, s.empty)
	got := sample{took: time.Since(began), cpuSecondsPerGB: cpu.Seconds() * 1e9 / float64(s.study.shardBytes)}
	return got, err
}

func (s *subject) cpuOf(work func() error, ids ...uint64) (time.Duration, error) {
	ready, err := s.cluster.Ready()
	if err != nil {
		return 0, err
	}
	var processes []usage.Process
	for _, store := range ready.Stores {
		if slices.Contains(ids, store.ID) {
			processes = append(processes, usage.Process{Kind: "kvnode", PID: store.PID})
		}
	}
	cost, err := runner.Charge(processes, work)
	return cost.CPU, err
}

// move returns when the new replica has the data. The later steps are mostly waits, which would dilute the p99.
func (s *subject) move(ctx context.Context) error {
	request := &pdpb.ChangeShardRequest{Shard: s.shard.Shard.Id, Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: s.follower, To: s.empty}
	if _, err := s.pd.Placement().ChangeShard(ctx, request); err != nil {
		return err
	}
	return s.awaitApplied(ctx, s.empty)
}

// awaitApplied waits until a store has applied what the leader had at the last readRoles.
func (s *subject) awaitApplied(ctx context.Context, store uint64) error {
	goal := appliedOn(s.shard, s.leader)
	return s.cluster.Await(ctx, stepTimeout, func(ctx context.Context) error {
		list, err := s.pd.ListShards(ctx)
		if err == nil && appliedOn(list.Shards[0], store) < goal {
			return fmt.Errorf("store %d has not applied entry %d", store, goal)
		}
		return err
	})
}

func appliedOn(shard *pdpb.ShardStatus, store uint64) uint64 {
	for _, r := range shard.Replicas {
		if r.Store == store && r.Report.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING {
			return r.Report.Applied
		}
	}
	return 0
}

func (s *subject) putsDuringMove(ctx context.Context) (sample, error) {
	return s.putsDuring(ctx, func() error { return nil }, func() error { return s.move(ctx) })
}

func (s *subject) putsDuringCatchUp(ctx context.Context) (sample, error) {
	away := s.follower
	leave := func() error {
		if err := s.cluster.Terminate(ctx, away); err != nil {
			return err
		}
		const untilReported = 3 * time.Second
		return errors.Join(s.write(ctx, s.study.shardBytes/missedDivisor), runner.Sleep(ctx, untilReported), s.readRoles(ctx))
	}
	return s.putsDuring(ctx, leave, func() error {
		if err := s.cluster.Restart(ctx, away); err != nil {
			return err
		}
		return s.awaitApplied(ctx, away)
	})
}

// putsDuring measures undisturbed puts, prepares the work, and measures puts for as long as the work takes.
func (s *subject) putsDuring(ctx context.Context, prepare, work func() error) (got sample, err error) {
	if got.beforeMicros, err = s.p99Micros(ctx, func() error { return runner.Sleep(ctx, s.study.Window) }); err != nil {
		return got, err
	}
	if err := prepare(); err != nil {
		return got, err
	}
	began := time.Now()
	got.duringMicros, err = s.p99Micros(ctx, work)
	got.took = time.Since(began) - warmup
	return got, err
}

// warmup wakes the shard before puts are measured.
const warmup = 500 * time.Millisecond

func (s *subject) p99Micros(ctx context.Context, work func() error) (float64, error) {
	puts, err := load.New(load.Config{
		Connections: []target.KV{s.kv}, Mix: "put", Keys: 1000, Rate: float64(s.study.rate), Warmup: warmup, Duration: stepTimeout,
	})
	if err != nil {
		return 0, err
	}
	working, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		defer stop()
		done <- errors.Join(runner.Sleep(ctx, warmup), work())
	}()
	run, err := puts.Run(working)
	if failed := <-done; failed != nil || run == nil {
		return 0, errors.Join(failed, err)
	}
	if len(run.Errors) > 0 {
		return 0, runner.CheckError{Err: fmt.Errorf("puts have failed: %v", run.Errors)}
	}
	return float64(run.Latency[result.All].P99), nil
}
