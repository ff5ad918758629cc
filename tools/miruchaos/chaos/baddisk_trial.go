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

// diskTrial runs one case on a new cluster of three stores and two shards, so one store leads nothing.
//
//  1. Cold data is written, and a restart moves it into table files and empties the caches.
//  2. The victim is harmed under load. If the harm lasts, the cluster must serve all the same.
//  3. Gets, writes and cluster verify read the damaged data, in random order. The cluster must heal.
//  4. The victim is killed, and step 3 repeats. This covers the many files that are read only at startup, and checks
//     that a repair is durable.
type diskTrial struct {
	diskResult
	cluster *cluster
	pd      *pdclient.Client
	random  *rand.Rand
	load    *diskLoad

	victim     *process
	shard      *pdpb.Route // the shard in which the victim is leader or follower, as the case demands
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
		// The temporary directory may be a tmpfs, on which a store refuses a durable log.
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
	if t.pd, err = c.placement(); err != nil {
		return err
	}
	defer t.pd.Close()
	if err := t.prepare(ctx); err != nil {
		return errors.New("start a cluster: " + err.Error()) // not a violation (type Found): nothing was harmed yet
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
	// The placement driver restarts too, so that it does not count this restart of the stores as a sign of instability.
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
	if leaders[0] == leaders[1] { // balancing would soon change the roles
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
	// Some trials also stop a store, if ok-to-stop allows that. They wait until the harmed store has restarted,
	// because ok-to-stop cannot know of damage that is found only at startup.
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

// endure checks the cluster while the victim's disk does not work.
func (t *diskTrial) endure(ctx context.Context) error {
	c := t.cluster
	if err := c.expect(ctx, "reads do not resume beside the bad disk", t.load.readAll); err != nil {
		return err
	}
	if err := c.expect(ctx, "writes do not resume beside the bad disk", t.load.createCold); err != nil {
		return err
	}
	time.Sleep(noticeTakes) // ok-to-stop need not know of the fault before this time
	// Give cluster health time to report the fault. A missing report is acceptable if the cluster still serves. The
	// probes, and stopping a store below, check that it does.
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
