package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/shard/request"
)

// bankScenario is a scenario for the bank workload.
type bankScenario struct {
	name   string
	splits bool
	shape  func(w *World, s *shape) // shape, if set, adjusts the run's parameters before the cluster is created.
	act    func(b *bank)
	chaos  bool // if set, the run goes on with random faults afterwards
}

// bankScenarios returns the scenarios in which the bank's clients make random calls.
func bankScenarios() []bankScenario {
	return []bankScenario{
		{name: "transactions in chaos", act: (*bank).openWithFewFaults, chaos: true},
		{name: "transactions with dying routers", act: dyingRouters},
		{name: "transactions across splits", splits: true, act: transactionsAcrossSplits},
		{name: "transactions with power failures", shape: anyPowerFailure, act: powerFailuresAfterSteps},
		{name: "transactions with skewed clocks", act: transactionsWithSkewedClocks},
		{name: "transactions and splits with aimed faults", splits: true, act: func(b *bank) { b.openWithFewFaults(); splitWithAimedFaults(b.World) }},
		{name: "transactions with faults after steps", act: faultsAfterSteps},
	}
}

// bankPeriod is the length of the cycle in which seeds are assigned to transaction scenarios. In each cycle, every
// scripted scenario gets one seed, and the random scenarios share the rest. The length is odd, so a test that runs
// only every fourth seed still covers all scenarios.
const bankPeriod = 53

// bankScenarioOf returns the cross-shard transaction scenario that a seed selects, or nil if the seed's run has no
// such transactions.
func bankScenarioOf(seed uint64) *bankScenario {
	if seed < TransactionSeeds || seed >= SplitSeeds {
		return nil
	}
	if seed >= CollectionSeeds {
		all := collectionScenarios()
		return &all[(seed-CollectionSeeds)%uint64(len(all))]
	}
	slot, scenes, random := int((seed-TransactionSeeds)%bankPeriod), bankScenes(), bankScenarios()
	if slot < len(scenes) {
		return &scenes[slot]
	}
	return &random[(seed-TransactionSeeds)%uint64(len(random))]
}

func (p *bankScenario) scenario() scenario {
	return scenario{name: p.name, chaos: p.chaos, act: func(w *World) {
		w.pd.moving = w.shape.moves
		p.act(w.bank)
	}}
}

func (b *bank) openWithFewFaults() {
	b.faults = routerFaults{death: 0.003, freeze: 0.003, loss: 0.005, late: 0.005}
	b.open(2 + b.rng.IntN(3))
}

// openWithManyFaults starts the bank workload with frequent router faults. It draws a rate for each kind of fault. A
// rate may be zero, so some runs have only one kind.
func (b *bank) openWithManyFaults() {
	b.faults = routerFaults{
		death: pick(b.World, 0, 0.01, 0.04), freeze: pick(b.World, 0, 0.01, 0.03), loss: pick(b.World, 0, 0.02, 0.06), late: pick(b.World, 0, 0.02, 0.06),
	}
	b.open(3 + b.rng.IntN(3))
}

// dyingRouters injects faults into routers but not into stores, so that many transactions reach their later steps.
func dyingRouters(b *bank) {
	b.openWithManyFaults()
	b.advance(b.shape.faultDuration)
}

func transactionsAcrossSplits(b *bank) {
	b.openWithManyFaults()
	splitAtRandom(b.World)
	b.advance(b.shape.faultDuration)
}

// transactionsWithSkewedClocks skews the stores' clocks as far as is allowed, and the routers' clocks much further.
// Each change of leader then also changes the clock by which transactions time out and records expire.
func transactionsWithSkewedClocks(b *bank) {
	b.routerSkews = []int64{-2000, -150, 0, 150, 2000, 40_000}
	unevenClocks(b.World)
	b.openWithManyFaults()
	faults := &injector{world: b.World}
	for range 3 {
		b.advance(b.shape.faultDuration / 3)
		if n := faults.someLeader(); b.odds(0.5) {
			n.setClock(int64(b.between(0, 400)) - 200)
		} else {
			faults.stop(n)
		}
	}
}

// faultsAfterSteps runs the bank workload, and sometimes injects a fault into a store right after that store has
// answered a step of a transaction.
func faultsAfterSteps(b *bank) {
	faults := &injector{world: b.World}
	b.onStep = func(_ request.Kind, n *node) {
		if b.odds(0.05) {
			b.after(b.between(0, 5*millisecond), func() { faults.injectAt(n) })
		}
	}
	b.openWithFewFaults()
	b.advance(b.shape.faultDuration)
	faults.stopped = true
}

// anyPowerFailure adjusts a run's random parameters, to make it more likely that a power failure loses writes.
func anyPowerFailure(w *World, s *shape) {
	s.quorumLoss = true
	if w.odds(0.3) {
		s.separateShards(1)
	}
	s.disk = s.disk && w.odds(0.5)
	if s.sync == store.SyncAlways && w.odds(0.5) {
		s.sync = store.SyncNever
	}
}

// powerFailuresAfterSteps cuts the power of a store after it has answered a step of a transaction. Some or all other
// stores may lose power too. The failure comes after a short random delay, in which the transaction's next step may
// reach another shard.
func powerFailuresAfterSteps(b *bank) {
	b.openWithFewFaults()
	for range 1 + b.rng.IntN(2) {
		b.advance(b.between(30*millisecond, 120*millisecond))
		kind := pick(b.World, request.TxnPrepare, request.TxnDecide, request.TxnFinish)
		n := b.awaitStep(kind)
		if n == nil {
			continue
		}
		b.advance(pick(b.World, 0, b.between(0, 10*millisecond), b.between(0, 40*millisecond)))
		all := b.odds(0.7)
		b.failPower(slices.DeleteFunc(slices.Clone(b.nodes), func(other *node) bool { return other != n && !all && b.odds(0.5) })...)
		b.awaitLeaders()
	}
	b.advance(100 * millisecond)
}

// awaitStep returns the next store that answers a request of the given kind or a TxnAbort. It returns nil after a
// timeout.
func (b *bank) awaitStep(kind request.Kind) (by *node) {
	b.onStep = func(k request.Kind, n *node) {
		if k == kind || k == request.TxnAbort {
			by = n
		}
	}
	b.until(200*millisecond, func() bool { return by != nil })
	b.onStep = nil
	return by
}

// failPower cuts the power of the given simulated machines at the same moment, and restarts them soon afterwards.
// Each machine may lose some or all of its unsynced writes.
func (b *bank) failPower(nodes ...*node) {
	for _, n := range nodes {
		switch {
		case b.shape.disk:
			b.powerCut(n)
		case b.odds(0.3):
			n.machineCrash()
		default:
			n.losePower(0)
		}
		b.after(b.between(5*millisecond, 30*millisecond), n.start)
	}
}

// awaitLeaders waits until every shard has a leader, if need be after a recovery.
func (b *bank) awaitLeaders() {
	b.poll(recoveryTimeout, func() bool {
		return !slices.ContainsFunc(b.shardIDs(), func(id ident.ShardID) bool { return b.leader(id) == nil })
	})
}
