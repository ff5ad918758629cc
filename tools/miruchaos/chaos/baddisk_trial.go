package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// diskTrial tests one disk fault on a new cluster. The cluster has three stores and two shards, so that the fault can
// also hit a store that leads no shard.
//
//  1. The test writes some keys. A restart flushes them to SST files and empties the caches.
//  2. The fault is injected into one store (the victim) under load. If it is a lasting fault, such as a full disk,
//     the cluster must keep serving meanwhile.
//  3. Gets, writes and "miructl cluster verify" read the damaged data, in random order. The cluster must repair
//     itself.
//  4. The victim is killed and restarted, and step 3 repeats. This covers the many files that are read only at
//     startup, and checks that the repair is durable.
type diskTrial struct {
	diskResult
	cluster *cluster
	pd      *pdclient.Client
	random  *rand.Rand
	load    *diskLoad

	victim *process
	// shard is the shard under test. If diskCase.leader is set, the store with the bad disk leads this shard.
	// Otherwise that store is a follower.
	shard      *pdpb.Route
	supervisor *supervisor

	oldFile  []byte
	oldFiles map[string][]byte
}

func runDiskCase(ctx context.Context, config BadDisksConfig, round int, c diskCase) diskResult {
	t := &diskTrial{diskResult: diskResult{diskCase: c, round: round}, random: rand.New(rand.NewPCG(config.Seed, uint64(round)))}
	needsFUSE := c.harm.needsFUSE || c.file.provoke != nil
	t.cluster, t.err = start(ctx, Config{
		BinDir: config.BinDir, Stores: replicas, Shards: 2, RaftLog: c.raftLog, WALSync: "interval",
		HealthWithin: config.HealthWithin, Out: config.Out,
		storeFlags: []string{fmt.Sprint("--log-retain-bytes=", 8<<20), "--memory=1GiB"},
		// Use the test's FUSE file system if the fault needs it, or if the Raft log is on disk. Without FUSE the log
		// would be in the temporary directory, which may be a tmpfs. A store refuses to keep a durable log on a
		// tmpfs.
		storesOnFUSE: needsFUSE || c.raftLog == "disk", plainData: !needsFUSE,
	})
	if t.err != nil {
		return t.diskResult
	}
	defer t.cluster.stop()
	t.err = t.run(ctx)
	if t.err != nil && ctx.Err() == nil {
		t.err = errors.Join(t.err, t.cluster.copyLogs(filepath.Join(config.LogDir, fmt.Sprint("round-", round))))
	}
	return t.diskResult
}

func (c *cluster) copyLogs(dir string) error {
	for _, p := range c.all() {
		text, err := os.ReadFile(p.spec.Log)
		if err != nil {
			return err
		}
		if err := createFile(filepath.Join(dir, filepath.Base(p.spec.Log)), text); err != nil {
			return err
		}
	}
	return nil
}

func (t *diskTrial) run(ctx context.Context) (err error) {
	c := t.cluster
	t.pd = c.placement()
	defer t.pd.Close()
	if err := t.prepare(ctx); err != nil {
		// Do not wrap err. It may have the type Found, which would be reported as a violated guarantee. No fault has
		// been injected yet, so only the test's setup has failed.
		return errors.New("start a cluster: " + err.Error())
	}
	if c.promise, err = startPromise(ctx, c); err != nil {
		return err
	}
	defer c.promise.stop()
	t.supervisor = supervise(ctx, t.victim)
	loading, stopLoad := context.WithCancel(ctx)
	var load sync.WaitGroup
	counter := keyIn(t.shard, "counter/")
	load.Go(func() { repeat(loading, loadPause, func() { t.load.step(loading, counter) }) })

	err = t.harmAndHeal(ctx)
	stopLoad()
	load.Wait()
	t.needsPerson = errors.Is(err, errNeedsPerson)
	err = errors.Join(err, c.expect(ctx, "acknowledged keys cannot be read", t.load.readAll), t.supervisor.stop())
	t.restarts = int(t.supervisor.restarts.Load())
	t.outage = c.promise.longestOutage()
	t.writes = len(t.load.keys())
	t.stopsAllowed, t.stopsRefused = c.stopsAllowed, c.stopsRefused
	return errors.Join(t.load.violation(), c.promise.violation(), err, t.victim.checkFileKinds())
}

func (t *diskTrial) prepare(ctx context.Context) error {
	c := t.cluster
	t.load = &diskLoad{kv: c.kv}
	if err := t.load.writeCold(ctx); err != nil {
		return err
	}
	if err := c.audit(ctx, loadPrefix, t.load.cold); err != nil {
		return err
	}
	// Restart the stores. Restart the placement driver too, so that it does not count the stores' restarts. A store
	// that has restarted too often gets no new replicas.
	if err := errors.Join(killAll(c.stateful()), startAll(c.stateful())); err != nil {
		return err
	}
	if err := c.awaitRecovery(ctx); err != nil {
		return err
	}
	if err := launch.Await(ctx, startTakes, c.writeToEveryShard); err != nil {
		return err
	}
	return launch.Await(ctx, startTakes, t.chooseVictim)
}

func (t *diskTrial) chooseVictim(ctx context.Context) error {
	routes, err := t.cluster.routes(ctx)
	if err != nil {
		return err
	}
	var leaders []*process
	for _, route := range routes {
		if route.Leader == 0 {
			return fmt.Errorf("shard %d has no leader", route.Shard)
		}
		leaders = append(leaders, t.cluster.stores[ident.PeerID(route.Leader).Store()-1])
	}
	// If one store leads both shards, move a leader now. Otherwise the balancer would move one in the middle of the
	// test.
	if leaders[0] == leaders[1] {
		_, err := t.pd.Placement().ChangeShard(ctx, &pdpb.ChangeShardRequest{Shard: routes[0].Shard, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER})
		return errors.Join(errors.New("one store leads both shards"), err)
	}
	i := t.random.IntN(len(routes))
	t.shard, t.victim = routes[i], leaders[i]
	if !t.leader {
		t.victim = t.storesBut(leaders...)[0]
	}
	t.said = t.victim.name
	return t.victim.checkFileKinds()
}

func (t *diskTrial) storesBut(these ...*process) []*process {
	return slices.DeleteFunc(slices.Clone(t.cluster.stores), func(p *process) bool { return slices.Contains(these, p) })
}

func (t *diskTrial) bystander() *process {
	store, _ := oneOf(t.random, t.storesBut(t.victim))
	return store
}

func (t *diskTrial) harmAndHeal(ctx context.Context) error {
	if err := t.cluster.expect(ctx, "writes do not begin", t.load.advanced(10)); err != nil {
		return err
	}
	logged, err := os.Stat(t.victim.spec.Log)
	if err != nil {
		return err
	}
	defer t.noteEffect(logged.Size())
	if err := t.inject(ctx); err != nil {
		return err
	}
	if t.harm.lasts {
		err := t.endure(ctx)
		if err := errors.Join(err, t.victim.disk.SetTrouble(disk.Trouble{}), t.victim.disk.MakeRoom()); err != nil {
			return err
		}
	}
	// In some trials, stop a healthy store during one of the two repairs below, if the placement driver says that
	// this is safe.
	//
	// Choose the first repair that follows a restart of the damaged store. Until that restart, the driver may not
	// know of the damage. t.stopped is true if injecting the fault has already restarted the store.
	withStop := t.random.IntN(stopOdds) == 0
	if err := t.heal(ctx, withStop && t.stopped); err != nil {
		return err
	}
	if err := t.supervisor.crash(); err != nil {
		return err
	}
	t.said += ", killed it"
	return t.heal(ctx, withStop && !t.stopped)
}

func (t *diskTrial) inject(ctx context.Context) error {
	if t.harm.prepare != nil {
		if err := t.harm.prepare(ctx, t); err != nil {
			return err
		}
	}
	if t.file.provoke != nil {
		resume, err := t.file.provoke(ctx, t)
		if err != nil {
			return err
		}
		return errors.Join(t.harm.do(t), resume())
	}
	if !t.stopped {
		return t.harm.do(t)
	}
	signal := syscall.SIGKILL
	if t.random.IntN(3) == 0 {
		signal = syscall.SIGTERM
		t.said += " after a graceful stop"
	}
	return t.supervisor.whileDown(signal, func() error { return t.harm.do(t) })
}

// noticeTakes is how long a store may take to report a hung disk.
const noticeTakes = 4 * time.Second

// endure checks that the cluster keeps serving while one store has a lasting disk fault.
func (t *diskTrial) endure(ctx context.Context) error {
	c := t.cluster
	if err := c.expect(ctx, "reads do not resume beside the bad disk", t.load.readAll); err != nil {
		return err
	}
	if err := c.expect(ctx, "writes do not resume beside the bad disk", t.load.createCold); err != nil {
		return err
	}
	time.Sleep(noticeTakes) // give the store time to report its bad disk to the placement driver
	// Wait a while for the cluster's status to report the fault. It is no error if the status stays "healthy",
	// provided that the cluster really serves requests. The code below checks that.
	_ = launch.Await(ctx, c.config.HealthWithin, func(ctx context.Context) error {
		status, err := t.pd.ClusterStatus(ctx)
		if err == nil && isHealthy(status) {
			return errors.New("healthy")
		}
		return err
	})
	began := time.Now()
	if err := c.expect(ctx, "requests do not resume beside the bad disk", c.promise.servedSince(began)); err != nil {
		return err
	}
	return c.stopIfAllowed(ctx, &t.said, t.bystander(), askDuringFault)
}
