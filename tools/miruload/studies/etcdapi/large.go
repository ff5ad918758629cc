package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// LargeStudy declares the command "miruload etcd-large".
func LargeStudy(r *runner.Runner) runner.Study {
	s := &large{Runner: r}
	return runner.Study{
		Name:  "etcd-large",
		Short: "Overwrite a large etcd for half an hour, and then lose a store",
		Long: `Fills an etcd with three replicas, and overwrites random keys at a fixed rate while
a client watches and compacts. Then kills the leading store and deletes its data,
and a fourth store gets the replica. Fails if the watch misses an event, or if that
store lacks an acknowledged value. TMPDIR needs four times --namespace-bytes.`,
		Flags: func(f *runner.Flags) {
			runner.Number(f, &s.namespaceBytes, "namespace-bytes", 10_000_000_000, "`bytes` of the keys and values").AtLeast(1e6)
			runner.Number(f, &s.valueBytes, "value-size", 20_000, "`bytes` of a value, half of which are random").AtLeast(16).AtMost(1 << 20)
			runner.Number(f, &s.rate, "rate", 120, "updates per second")
			runner.Number(f, &s.duration, "duration", 30*time.Minute, "time of the updates before the store is lost")
			runner.Number(f, &s.Window, "window", time.Minute, "time between two compactions, and of each row")
		},
		Validate: func() error {
			if s.keyCount() < largeWriters || s.keyCount() > maxPods {
				return fmt.Errorf("--namespace-bytes and --value-size give %d keys: choose from %d to %d", s.keyCount(), largeWriters, maxPods)
			}
			return nil
		},
		Run: s.run,
	}
}

const (
	// diskFactor is the disk space that all stores may take, as a multiple of the keys and values.
	diskFactor = 4
	// diskReserve is for logs and memtables, which a small etcd has too.
	diskReserve = 1 << 30
	// downAfter shortens the five minutes for which a cluster waits for a dead store.
	downAfter      = 10 * time.Second
	rebuildTimeout = time.Hour
)

type large struct {
	*runner.Runner
	namespaceBytes   int64
	valueBytes, rate int
	duration         time.Duration

	cluster *cluster.Cluster
	// ready lists the processes that run.
	ready cluster.Ready
	pd    *pdclient.Client
	keys  *largeKeys
	table result.Table
	// nextFloor is the revision of the previous row. Kubernetes also compacts to the revision of its previous compaction.
	nextFloor int64
}

func (s *large) keyCount() int { return int(s.namespaceBytes / int64(len(podKey(0))+s.valueBytes)) }

func (s *large) diskLimit() int64 { return diskFactor*s.namespaceBytes + diskReserve }

func (s *large) run(ctx context.Context) (*result.Study, error) {
	if err := s.start(ctx); err != nil {
		return nil, err
	}
	study := &result.Study{Title: "A large etcd under overwrites", Intro: []string{fmt.Sprintf(
		"Four stores and a router hold one etcd with three replicas. It has %s keys with values of %s bytes, which compress to a half. "+
			"Clients update %d random keys a second with the Txn of Kubernetes, and one watches them. "+
			"Every %v, a client compacts to the revision of its previous compaction.",
		report.Count(float64(s.keyCount())), report.Count(float64(s.valueBytes)), s.rate, s.Window)}}
	s.table = result.Table{Title: "Size and cost", Numbers: 1, Intro: "The size includes the history, and is that of one copy before compression. " +
		"Disk and memory are those of the largest store, and CPU is that of all servers. Retries are calls that have failed and were sent again."}
	outcome, err := s.measure(ctx)
	if err == nil {
		s.Say("%s", outcome)
		study.Intro = append(study.Intro, outcome)
	}
	if len(s.table.Rows) > 0 {
		study.Tables = append(study.Tables, s.table)
	}
	return study, err
}

func (s *large) start(ctx context.Context) error {
	free, err := usage.FreeBytes(os.TempDir())
	if err != nil {
		return err
	}
	if free < s.diskLimit() {
		return fmt.Errorf("the stores need %s, and %s has %s: set TMPDIR or lower --namespace-bytes", report.Bytes(s.diskLimit()), os.TempDir(), report.Bytes(free))
	}
	if s.cluster, err = s.StartMiruvor(ctx, "--stores=4", "--shards=1"); err != nil {
		return err
	}
	if s.ready, err = s.cluster.Ready(); err != nil {
		return err
	}
	if s.pd, err = s.cluster.OpenPD(); err != nil {
		return err
	}
	s.Defer(func() { _ = s.pd.Close() })
	sys := &system{cluster: s.cluster}
	if err := sys.connect(ctx, s.Runner); err != nil {
		return err
	}
	s.keys = &largeKeys{client: sys.clients[0], valueBytes: s.valueBytes, acknowledged: make([]keyState, s.keyCount())}
	return nil
}

// measure runs all phases, and returns a paragraph on the loss of the store.
func (s *large) measure(ctx context.Context) (string, error) {
	if err := s.during(ctx, "load", s.keys.load); err != nil {
		return "", err
	}
	loaded, err := s.status(ctx)
	if err != nil {
		return "", err
	}
	background, ctx := errgroup.WithContext(ctx)
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	background.Go(func() error { return s.keys.watch(watching, loaded.Header.Revision) })
	stopWriting, written := make(chan struct{}), make(chan struct{})
	background.Go(func() error {
		defer close(written)
		return s.keys.overwrite(ctx, s.rate, stopWriting)
	})
	var rebuild time.Duration
	background.Go(func() (err error) {
		defer stopWatching()
		if rebuild, err = s.overwriteAndLose(ctx); err != nil {
			return err
		}
		close(stopWriting)
		<-written
		return s.check(ctx)
	})
	if err := background.Wait(); err != nil {
		return "", err
	}
	return fmt.Sprintf("The leading store was killed under that load, and its data deleted. With store.down-after=%v, the fourth store had the replica %v later. "+
		"It then led, and every key has its last acknowledged value there. The watch got all %s updates in order.",
		downAfter, rebuild.Round(time.Second), report.Count(float64(s.keys.updates.Load()))), nil
}

// overwriteAndLose runs beside the updates, and returns how long the etcd had only two replicas.
func (s *large) overwriteAndLose(ctx context.Context) (rebuild time.Duration, _ error) {
	for range max(1, s.duration/s.Window) {
		if err := s.row(ctx, "overwrite", func() error { return runner.Sleep(ctx, s.Window) }); err != nil {
			return 0, err
		}
	}
	spare, err := s.loseLeader(ctx)
	if err != nil {
		return 0, fmt.Errorf("lose a store: %w", err)
	}
	lost := time.Now()
	if err := s.during(ctx, "rebuild", func(ctx context.Context) error { return s.awaitReplica(ctx, spare) }); err != nil {
		return 0, err
	}
	rebuild = time.Since(lost)
	return rebuild, s.cluster.Await(ctx, outageTimeout, func(ctx context.Context) error { return s.lead(ctx, spare) })
}

func (s *large) check(ctx context.Context) error {
	s.keys.latencies.take() // The last few updates did not cause the cost of the reads.
	if err := s.during(ctx, "read all", s.keys.check); err != nil {
		return err
	}
	err := s.cluster.Await(ctx, outageTimeout, func(context.Context) error {
		if events, updates := s.keys.events.Load(), s.keys.updates.Load(); events != updates {
			return fmt.Errorf("the watch has %d events of %d updates", events, updates)
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		return runner.CheckError{Err: err}
	}
	return err
}

// during adds rows until the work is done.
func (s *large) during(ctx context.Context, phase string, work func(context.Context) error) error {
	group, running := errgroup.WithContext(ctx)
	done := make(chan struct{})
	group.Go(func() error {
		defer close(done)
		return work(running)
	})
	group.Go(func() (err error) {
		for last := false; !last && err == nil; {
			err = s.row(running, phase, func() error {
				select {
				case <-done:
					last = true
				case <-time.After(s.Window):
				}
				return nil
			})
		}
		return err
	})
	return group.Wait()
}

// row measures the time that "wait" takes, and then compacts.
func (s *large) row(ctx context.Context, phase string, wait func() error) error {
	began := time.Now()
	cost, err := runner.Charge(s.ready.Processes(), wait)
	if err != nil {
		return err
	}
	took, updates := time.Since(began), s.keys.latencies.take()
	status, err := s.status(ctx)
	if err != nil {
		return err
	}
	var disks []int64
	var allDisks int64
	for _, store := range s.ready.Stores {
		disks = append(disks, usage.BytesBelow(store.DataDir))
		allDisks += disks[len(disks)-1]
	}
	memory := map[string]int64{}
	for _, p := range cost.ByProcess {
		memory[p.Kind] = max(memory[p.Kind], p.RSSBytes)
	}
	perUpdate := "-"
	if len(updates) > 0 {
		perUpdate = runner.FormatCPU(float64(cost.CPU.Microseconds()) / float64(len(updates)))
	}
	cells := []runner.Cell{
		runner.Text("phase", phase), runner.Text("minute", fmt.Sprintf("%.1f", time.Since(s.Began).Minutes())),
		runner.Text("size", gigabytes(status.DbSize)), runner.Text("disk", gigabytes(slices.Max(disks))),
		runner.Text("memory", report.Bytes(memory["kvnode"])), runner.Text("router's memory", report.Bytes(memory["router"])),
		runner.Text("cores", report.Figure(cost.CPU.Seconds()/took.Seconds())), runner.Text("updates", report.Count(float64(len(updates)))),
		runner.Text("CPU per update", perUpdate), percentile("p50", updates, 50), percentile("p99", updates, 99), percentile("longest", updates, 100),
		runner.Text("retries", fmt.Sprint(s.keys.retries.Swap(0))),
	}
	runner.AddRow(&s.table, cells...)
	var line []string
	for _, c := range cells {
		line = append(line, c.Column+" "+c.Text)
	}
	s.Say("%s", strings.Join(line, ", "))
	if allDisks > s.diskLimit() {
		return runner.CheckError{Err: fmt.Errorf("the stores take %s, which is over %d times the keys and values", report.Bytes(allDisks), diskFactor)}
	}
	return s.compact(ctx, status.Header.Revision)
}

func gigabytes(bytes int64) string { return fmt.Sprintf("%.2f GB", float64(bytes)/1e9) }

func (s *large) status(ctx context.Context) (status *clientv3.StatusResponse, err error) {
	err = s.keys.retry(ctx, func(ctx context.Context) (err error) {
		status, err = s.keys.client.Status(ctx, s.keys.client.Endpoints()[0])
		return err
	})
	return status, err
}

func (s *large) compact(ctx context.Context, revision int64) error {
	floor := s.nextFloor
	s.nextFloor = revision
	if floor == 0 {
		return nil
	}
	return s.keys.retry(ctx, func(ctx context.Context) error {
		if _, err := s.keys.client.Compact(ctx, floor); !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
		return nil
	})
}

// shard returns the only shard, and the store that leads it.
func (s *large) shard(ctx context.Context) (_ *pdpb.ShardStatus, leader uint64, _ error) {
	list, err := s.pd.ListShards(ctx)
	if err != nil {
		return nil, 0, err
	}
	return list.Shards[0], uint64(ident.PeerID(list.Shards[0].Route.GetLeader()).Store()), nil
}

// loseLeader kills the leading store and deletes its data. It returns the store that has no replica.
func (s *large) loseLeader(ctx context.Context) (spare uint64, _ error) {
	if err := s.cluster.Set(ctx, "store.down-after", downAfter.String()); err != nil {
		return 0, err
	}
	shard, leader, err := s.shard(ctx)
	if err != nil {
		return 0, err
	}
	lost := slices.IndexFunc(s.ready.Stores, func(store cluster.ReadyStore) bool { return store.ID == leader })
	empty := slices.IndexFunc(s.ready.Stores, func(store cluster.ReadyStore) bool { return !slices.Contains(shard.Shard.Stores, store.ID) })
	if lost < 0 || empty < 0 {
		return 0, fmt.Errorf("the shard is on the stores %v, and its leader on store %d", shard.Shard.Stores, leader)
	}
	spare, dir := s.ready.Stores[empty].ID, s.ready.Stores[lost].DataDir
	s.ready.Stores = slices.Delete(s.ready.Stores, lost, lost+1)
	s.Say("killing store %d", leader)
	if err := s.cluster.Kill(ctx, leader); err != nil {
		return 0, err
	}
	return spare, os.RemoveAll(dir)
}

// awaitReplica waits until the store has a replica in place of the lost one, and no operation is left.
func (s *large) awaitReplica(ctx context.Context, store uint64) error {
	return s.cluster.Await(ctx, rebuildTimeout, func(ctx context.Context) error {
		shard, _, err := s.shard(ctx)
		if err != nil {
			return err
		}
		if hosts := shard.Shard.Stores; len(hosts) != len(s.ready.Stores) || !slices.Contains(hosts, store) {
			return fmt.Errorf("the shard is on the stores %v", hosts)
		}
		operations, err := s.pd.Placement().ListOperators(ctx, 0)
		if err == nil && len(operations.Running) > 0 {
			return errors.New("the replica is being copied")
		}
		return err
	})
}

// lead fails unless the store leads, and asks for that. The schedulers are paused, so that it also answers all later reads.
func (s *large) lead(ctx context.Context, store uint64) error {
	for _, name := range []string{"leaders", "locality"} {
		if err := s.pd.Placement().SteerScheduler(ctx, &pdpb.SteerSchedulerRequest{Name: name, Pause: true}); err != nil {
			return err
		}
	}
	shard, leader, err := s.shard(ctx)
	if err != nil || leader == store {
		return err
	}
	_, err = s.pd.Placement().ChangeShard(ctx, &pdpb.ChangeShardRequest{Shard: shard.Shard.Id, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, To: store})
	return errors.Join(fmt.Errorf("store %d leads instead of store %d", leader, store), err)
}
