package pairs

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// kind is an event that a test can inject into a cluster: a fault, an administrator's mistake, or a normal operation
// such as a split.
type kind struct {
	name string
	// "strike" causes this kind of event. The victim is the machine to hit. If the event is a temporary fault, "strike"
	// must call trial.lasts with a function that ends the fault.
	strike func(t *trial, victim *host) error
	// Some injected events are lengthy operations, such as a split. For those, underWay reports whether the operation
	// is running on a shard; for other events it is nil. The test waits for a true result before it injects its
	// second fault.
	underWay func(*pdpb.ShardStatus) bool
	// onFiles is set if the fault's effect depends on real RocksDB files, which the simulator lacks. Such a fault is
	// also tested with real processes.
	onFiles bool
	// simulatedOnly says that the fault can be injected only into a Simulated machine.
	simulatedOnly bool
	stepsClocks   bool
	// replicasBefore, if set, is the number of replicas and stores with which the cluster must start.
	replicasBefore int
	// spreads is set if the cluster needs a [tenant].
	spreads bool
	// followed is set if the cluster needs a [standby].
	followed bool
	// countsAs names the kinds whose expectations apply to one of [directedCases].
	countsAs []string
}

func kinds() []kind {
	return []kind{
		// Failures of processes, machines, disks and the network.
		{name: "kill", strike: func(t *trial, h *host) error { return t.keepDown(h) }},
		{name: "power-loss", strike: func(t *trial, h *host) error { return t.cutPower(h.withNeighbours()...) }},
		{name: "power-loss-all", strike: func(t *trial, _ *host) error { return t.cutPower(t.hosts()...) }, onFiles: true},
		{name: "lost-disk", strike: loseDisk},
		{name: "lost-machine", strike: loseMachine},
		{name: "damaged-copy", strike: damageCopies, onFiles: true},
		{name: "unusable-directory", strike: damageDatabase, onFiles: true},
		troubleKind("hung-disk", HungDisk),
		troubleKind("full-disk", FullDisk),
		troubleKind("partition", CutOff),
		{name: "driver-down", strike: func(t *trial, _ *host) error { return t.keepDown(t.someDrivers(pick(t, 1, 2, Drivers))...) }},
		{name: "lost-driver", strike: func(t *trial, _ *host) error { return t.wipe(t.someDrivers(1)...) }},
		{name: "lost-drivers", strike: loseDrivers},

		// Clocks that are wrong, or stand.
		{name: "clock-skew", strike: skewClock, stepsClocks: true},
		clockKind("clock-ahead", clockStep, oneClock),
		clockKind("clock-back", -clockStep, oneClock),
		clockKind("clocks-ahead", clockStep, allClocks),
		clockKind("clocks-back", -clockStep, allClocks),
		{name: "standby-clocks", strike: stepStandbyClock, simulatedOnly: true, followed: true},
		{name: "suspension", strike: suspend, simulatedOnly: true},

		// Mistakes that an administrator can make with data volumes.
		{name: "old-copy", strike: func(t *trial, h *host) error { return t.restore(h) }, onFiles: true},
		{name: "old-driver", strike: func(t *trial, _ *host) error { return t.restore(t.someDrivers(1)...) }},
		{name: "old-drivers", strike: func(t *trial, _ *host) error { return t.restore(t.drivers...) }},
		{name: "restore-all", strike: func(t *trial, _ *host) error { return t.restore(t.hosts()...) }},
		{name: "empty-volume", strike: func(t *trial, h *host) error { return t.mount(h, "") }},
		{name: "remount", strike: remount},
		{name: "clone", strike: startClone},

		// Normal operations of the cluster, which a fault may interrupt.
		{name: "restart", strike: restart},
		{name: "move", strike: move, underWay: hasLearner},
		{name: "split", strike: split, underWay: isSplitting},
		{name: "spread", strike: spread, spreads: true},
		{name: "replacement", strike: damageDatabase, underWay: hasLearner},
		{name: "rebuild", strike: rebuild, underWay: isRebuilding},
		{name: "recovery", strike: func(t *trial, _ *host) error { return t.reboot(t.stores...) }, underWay: isRecovering},
		{name: "durability", strike: weakenDurability},
		{name: "leases", strike: enableLeases},
		{name: "five-replicas", strike: changeReplicas(5), replicasBefore: 3, underWay: hasLearner},
		{name: "three-replicas", strike: changeReplicas(3), replicasBefore: 5},
	}
}

func troubleKind(name string, trouble Trouble) kind {
	return kind{name: name, simulatedOnly: true, strike: func(t *trial, h *host) error {
		for _, h := range h.withNeighbours() {
			t.lasts(h.Machine.(Simulated).Begin(trouble))
		}
		return nil
	}}
}

// loseDisk simulates the loss of a disk: it reboots the machine with an empty one.
func loseDisk(t *trial, h *host) error { return t.wipe(h) }

func loseMachine(t *trial, h *host) error {
	h.gone = true
	return loseDisk(t, h)
}

// damageCopies corrupts the replicas on one machine's disk. It hits data that was written early in the test. The
// store notices only when it reads that data for a snapshot, a split or `miructl cluster verify`.
func damageCopies(t *trial, h *host) error { return t.ledger.destroy(h.DamageCopies) }

func damageDatabase(t *trial, h *host) error { return errors.Join(t.kill(h), h.DamageDatabase()) }

// remount is a fault in which stores come back with their original, now outdated, volumes. It acts on each store
// whose volume was replaced, one at a time and after a delay. If there is no such store, remount first replaces the
// victim's volume with an empty one.
func remount(t *trial, victim *host) error {
	if !slices.ContainsFunc(t.stores, func(h *host) bool { return len(h.unmounted) > 0 }) {
		if err := t.mount(victim, ""); err != nil {
			return err
		}
	}
	for _, h := range t.stores {
		if len(h.unmounted) == 0 {
			continue
		}
		t.pass(pick(t, 3*time.Second, 25*time.Second, 25*time.Second))
		h.remounted = true
		if err := t.mount(h, h.unmounted[0]); err != nil {
			return err
		}
	}
	return nil
}

// startClone copies the data directories of one placement driver and all stores, and starts a second cluster on the
// copies. That cluster uses other addresses.
func startClone(t *trial, _ *host) error {
	clones, err := t.newDrivers("clone", 1)
	if err != nil {
		return err
	}
	for range t.stores {
		h, err := t.newStore("clone", clones[:1])
		if err != nil {
			return err
		}
		clones = append(clones, h)
	}
	discardLog := pick(t, false, true)
	for i, original := range slices.Concat(t.drivers[:1], t.stores) {
		h := clones[i]
		h.discardLog = discardLog
		if err := errors.Join(os.Remove(h.dir), original.Snapshot(h.dir)); err != nil {
			return err
		}
		t.lasts(func() {
			h.gone = true
			h.Kill()
		})
	}
	return nil
}

// restart stops a machine's processes gracefully, and reboots it. It does not first ask the cluster whether
// stopping that store is safe, as miructl's command ok-to-stop would.
func restart(t *trial, h *host) error {
	const gracePeriod = 10 * time.Second
	all := h.withNeighbours()
	for _, h := range all {
		h.down++
		defer func() { h.down-- }()
		h.Terminate()
	}
	for _, h := range all {
		_ = t.await(gracePeriod, h.ended) // the power is cut even if the process has not ended
	}
	return t.cutPower(all...)
}

// move adds a store, and moves a replica from host h to the new store.
func move(t *trial, h *host) error {
	t.request(func() error {
		if shards, _ := t.load.shards(); len(shards) > 0 && hasLearner(shards[0]) {
			return nil // the placement driver has already begun a move
		}
		return t.miructl("shard", "move", t.load.firstShard(), "--from", fmt.Sprint(storeOn(h.dir)))
	})
	return t.addStore()
}

func split(t *trial, _ *host) error {
	t.request(func() error { return t.miructl("shard", "split", t.load.firstShard()) })
	return nil
}

func rebuild(t *trial, h *host) error {
	err := damageCopies(t, h)
	// Run a verification, so that the cluster finds the corrupt replicas. The command fails when it finds them, so
	// ignore its error.
	t.background.Go(func() { _ = t.miructl("cluster", "verify") })
	return err
}

func weakenDurability(t *trial, _ *host) error {
	t.ledger.unsyncedMayVanish = true
	t.request(func() error { return t.miructl("config", "set", "wal.sync", "interval", "--yes") })
	return nil
}

func enableLeases(t *trial, _ *host) error {
	t.request(func() error { return t.miructl("config", "set", pdpb.LeaseSetting, "true") })
	return nil
}

func changeReplicas(n int) func(*trial, *host) error {
	return func(t *trial, _ *host) error {
		t.size = max(t.size, n)
		t.request(func() error { return t.setReplicas(n) })
		return t.addStoresUpTo(n)
	}
}

func (t *trial) setReplicas(n int) error {
	return t.miructl("config", "set", "placement.replicas", fmt.Sprint(n), "--yes")
}

func hasLearner(s *pdpb.ShardStatus) bool {
	return slices.ContainsFunc(s.Route.GetPeers(), func(p *metapb.Peer) bool { return p.Role == metapb.PeerRole_PEER_ROLE_LEARNER })
}

func isSplitting(s *pdpb.ShardStatus) bool { return s.Split != nil }

func isRebuilding(s *pdpb.ShardStatus) bool {
	return slices.ContainsFunc(s.Replicas, func(r *pdpb.ReplicaStatus) bool { return r.Report.GetRebuilding() })
}

func isRecovering(s *pdpb.ShardStatus) bool { return s.Shard.GetSeal().GetAttempt() > 0 }
