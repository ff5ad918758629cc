package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/internal/scrape"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// These are the indexes of the stores that the test restarts, replaces, and keeps down for a while. Each store gets
// only one fault, because a second repair could overwrite, and so hide, wrong data from the first.
const (
	restartedStore = iota
	replacedStore
	absentStore
)

// These phases have named constants, because the report looks up their results by name.
const (
	quietPhase   = "quiet"
	absencePhase = "a store is away"
)

// runPhases runs the test's phases in order, and stops if one returns an error. The shard split needs the most disk
// space, so it runs early, before incremental backups have piled up.
func (e *endurance) runPhases(ctx context.Context) (failures error) {
	e.loadBegan = time.Now()
	expiring := &expiringKeys{kv: e.cluster.kv, ttl: e.scale.ttl}
	stopExpiring := every(ctx, expiringEvery, expiring.step)
	stopQueues := every(ctx, queuesEvery, e.queues.step)
	for _, phase := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"base backup", e.startBackup},
		{quietPhase, func(ctx context.Context) error { return e.hold(ctx, e.scale.quiet) }},
		{"split", e.split},
		{"restart after SIGKILL", e.restartStore},
		{absencePhase, e.stopStore},
		{"catch up", e.catchUp},
		{"replace a store", e.replaceStore},
		{"add a store", e.addStore},
		{"steady", e.holdSteady},
	} {
		err := e.stepUnderLoad(ctx, phase.name, phase.do)
		failures = errors.Join(failures, err, e.newWrongValues(fmt.Sprintf("the gets of the step %q", phase.name)))
		if err != nil {
			break
		}
	}
	stopExpiring()
	stopQueues()
	e.queues.close()
	e.report.figure("gets checked", e.load.Verdict().Reads)
	e.report.figure("expiries checked", expiring.expired)
	e.report.figure("elements taken from queues", e.queues.taken())
	failures = errors.Join(failures, expiring.violation)
	if failures == nil && (e.report.puts(absencePhase).Count == 0 || expiring.expired == 0 || e.queues.taken() == 0) {
		return errors.New("the puts, the expiring keys or the queues made no progress, so they were not tested")
	}
	return failures
}

// loadTail is how long the load keeps running after a phase of the test has ended. Requests that the phase has slowed
// down can finish in this time, so their latency is included in its results.
const loadTail = time.Second

func (e *endurance) stepUnderLoad(ctx context.Context, name string, do func(context.Context) error) error {
	loading, stop := context.WithCancel(ctx)
	measured := make(chan *result.Run)
	go func() {
		run, _ := e.load.Run(loading) // the error only says that the load was stopped
		measured <- run
	}()
	err := e.step(ctx, name, do)
	if err == nil {
		err = e.hold(ctx, loadTail)
	}
	stop()
	e.report.addLoad(<-measured)
	return err
}

// hold waits for the given time. It fails if a process exits meanwhile.
func (e *endurance) hold(ctx context.Context, d time.Duration) error {
	for end := time.Now().Add(d); ctx.Err() == nil && time.Now().Before(end); {
		if err := e.cluster.running(); err != nil {
			return Found{err.Error()}
		}
		time.Sleep(pollPause) // between two polls
	}
	return ctx.Err()
}

// split splits a shard. It asks again if the cluster abandons the split, and reports the number of attempts.
func (e *endurance) split(ctx context.Context) error {
	const parent = 1
	attempts := 0
	err := e.expect(ctx, "the split has not finished", func(ctx context.Context) error {
		if err := noSplitRuns(ctx, e.pd); err != nil {
			return err
		}
		routes, err := e.cluster.routes(ctx)
		if err != nil || len(routes) > enduranceShards {
			return err
		}
		if _, err := e.pd.Placement().SplitShard(ctx, &pdpb.SplitShardRequest{Shard: parent}); err != nil {
			return err
		}
		attempts++
		return errors.New("the split has only begun")
	})
	e.report.figure("size of the shard that splits", humanize.Bytes(e.scale.dataBytes()/enduranceShards))
	e.report.figure("attempts at the split", attempts)
	if err != nil {
		return err
	}
	return e.awaitRepair(ctx)
}

func (e *endurance) restartStore(ctx context.Context) error {
	p := e.cluster.stores[restartedStore]
	if err := p.kill(); err != nil {
		return err
	}
	if err := e.startProcess(p); err != nil {
		return err
	}
	return e.awaitRepair(ctx)
}

// stopStore simulates the start of a slow reboot. It stops a store, deletes its in-memory Raft log, and leaves it
// down for e.scale.absence.
func (e *endurance) stopStore(ctx context.Context) error {
	p := e.cluster.stores[absentStore]
	if killed := proc.Stop(ctx, slowCallTimeout, p.child.Running()); len(killed) > 0 {
		e.report.figure("killed after SIGTERM had no effect", p.name)
	}
	<-p.child.Done()
	p.child = nil
	if err := p.loseLog(); err != nil {
		return err
	}
	return e.hold(ctx, e.scale.absence)
}

func (e *endurance) catchUp(ctx context.Context) error {
	p := e.cluster.stores[absentStore]
	if err := e.startProcess(p); err != nil {
		return err
	}
	unfinished := e.awaitRepair(ctx)
	e.report.figure("values that the returning store missed", humanize.Bytes(uint64(e.report.puts(absencePhase).Count)*enduranceValueBytes))
	err := launch.Await(ctx, slowCallTimeout, func(ctx context.Context) error { return e.reportReceived(ctx, p) })
	return errors.Join(unfinished, err)
}

func (e *endurance) reportReceived(ctx context.Context, p *process) error {
	page, err := scrape.Read(ctx, p.metricsAddr)
	if err != nil {
		return err
	}
	logBytes, logErr := page.Count("miruvor_transport_bytes_total", "received")
	snapshotBytes, bytesErr := page.Count("miruvor_store_snapshot_received_bytes_total")
	snapshots, countErr := page.Count("miruvor_store_snapshots_received_total")
	if err := errors.Join(logErr, bytesErr, countErr); err != nil {
		return err
	}
	e.report.figure("it received in Raft messages, with the new writes", humanize.Bytes(uint64(logBytes)))
	e.report.figure("it received in snapshots", humanize.Bytes(uint64(snapshotBytes)))
	e.report.figure("snapshots that it installed", snapshots)
	return nil
}

// replaceStore destroys a store with its disk, and then replaces the store as the manual describes.
func (e *endurance) replaceStore(ctx context.Context) error {
	lost := e.cluster.stores[replacedStore]
	if err := lost.kill(); err != nil {
		return err
	}
	lost.child = nil
	if err := errors.Join(lost.loseLog(), os.RemoveAll(lost.home)); err != nil {
		return err
	}
	if _, err := e.startNewStore(ctx); err != nil {
		return err
	}
	err := e.expect(ctx, "the lost store cannot be removed", func(ctx context.Context) error {
		_, err := e.pd.Placement().SteerStore(ctx, &pdpb.SteerStoreRequest{Store: lost.storeID, Action: pdpb.StoreAction_STORE_ACTION_REMOVE})
		return err
	})
	if err != nil {
		return err
	}
	return e.awaitRepair(ctx)
}

func (e *endurance) addStore(ctx context.Context) error {
	p, err := e.startNewStore(ctx)
	if err != nil {
		return err
	}
	var share float64 // the fraction of the hash space that the store holds
	err = e.expect(ctx, "the balancing has not finished", func(ctx context.Context) error {
		routes, err := e.stableRoutes(ctx)
		if err != nil {
			return err
		}
		if share = shareOf(p.storeID, routes); share == 0 {
			return fmt.Errorf("%s has no replica", p.name)
		}
		plan, err := e.pd.Placement().PlanBalance(ctx, &pdpb.PlanBalanceRequest{})
		if slices.ContainsFunc(plan.GetMoves(), func(m *pdpb.PlannedMove) bool { return m.By == "balance" }) {
			return fmt.Errorf("further moves are planned: %v", plan.Moves)
		}
		return err
	})
	if err != nil {
		return err
	}
	e.report.figure("moved to the added store", humanize.Bytes(uint64(share*float64(e.scale.dataBytes()))))
	return e.awaitRepair(ctx)
}

func shareOf(store uint64, routes []*pdpb.Route) (share float64) {
	for _, route := range routes {
		for _, peer := range route.Peers {
			if peer.Store == store {
				share += float64(hashes(route)) / (1 << 32)
			}
		}
	}
	return share
}

// minSteadySamples is how many samples of resource use the last phase needs to look for leaks. If a busy machine
// delays the sampling, the phase is extended.
const minSteadySamples = 16

func (e *endurance) holdSteady(ctx context.Context) error {
	began, rounds := time.Now(), e.monitor.rounds.Load()
	if err := e.hold(ctx, max(e.scale.minSteady, e.scale.total-time.Since(e.loadBegan))); err != nil {
		return err
	}
	for e.monitor.rounds.Load() < rounds+minSteadySamples {
		if err := e.hold(ctx, e.scale.sampleEvery); err != nil {
			return err
		}
	}
	return e.monitor.checkGrowth(began, e.scale.dataBytes())
}

func (e *endurance) startNewStore(ctx context.Context) (*process, error) {
	p, err := e.cluster.planStore()
	if err != nil {
		return nil, err
	}
	if err := e.startProcess(p); err != nil {
		return nil, err
	}
	return p, e.expect(ctx, "a new store cannot join", func(ctx context.Context) error {
		list, err := e.pd.ListStores(ctx)
		if err == nil && !slices.ContainsFunc(list.Stores, func(s *pdpb.StoreStatus) bool { return s.Store.GetId() == p.storeID }) {
			return fmt.Errorf("%s has not registered", p.name)
		}
		return err
	})
}

func (e *endurance) startProcess(p *process) error {
	if err := p.start(); err != nil {
		return err
	}
	e.monitor.watch(p)
	return nil
}
