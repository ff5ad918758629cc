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

// kind is a fault, an administrator's mistake, or an operation.
type kind struct {
	name string
	// strike injects the fault or starts the operation. A temporary fault registers its end with trial.lasts.
	strike func(t *trial, victim *host) error
	// underWay, if set, reports whether a shard shows the operation in progress. The second fault of the pair
	// waits for that.
	underWay func(*pdpb.ShardStatus) bool
	// onFiles says that the result depends on RocksDB's files, which the simulator lacks.
	onFiles bool
	// simulatedOnly says that the fault can be injected only into a Simulated machine.
	simulatedOnly bool
}

// kinds lists all kinds of faults, mistakes and operations. Every pair is made from this list.
func kinds() []kind {
	return []kind{
		// Faults.
		{name: "kill", strike: func(t *trial, h *host) error { return t.keepDown(h) }},
		{name: "power-loss", strike: func(t *trial, h *host) error { return t.cutPower(h) }},
		{name: "power-loss-all", strike: func(t *trial, _ *host) error { return t.cutPower(t.hosts()...) }, onFiles: true},
		{name: "lost-disk", strike: loseDisk},
		{name: "lost-machine", strike: loseMachine},
		{name: "damaged-copy", strike: damageCopies, onFiles: true},
		{name: "unusable-directory", strike: damageDatabase, onFiles: true},
		troubleKind("hung-disk", HungDisk),
		troubleKind("full-disk", FullDisk),
		troubleKind("partition", CutOff),
		troubleKind("clock-skew", SkewedClock),
		{name: "driver-down", strike: func(t *trial, _ *host) error { return t.keepDown(t.driver) }},
		{name: "lost-driver", strike: func(t *trial, _ *host) error { return t.wipe(t.driver) }},

		// Mistakes.
		{name: "old-copy", strike: func(t *trial, h *host) error { return t.restore(h) }, onFiles: true},
		{name: "old-driver", strike: func(t *trial, _ *host) error { return t.restore(t.driver) }},
		{name: "restore-all", strike: func(t *trial, _ *host) error { return t.restore(t.hosts()...) }},
		{name: "empty-volume", strike: func(t *trial, h *host) error { return t.mount(h, "") }},
		{name: "remount", strike: remount},
		{name: "clone", strike: startClone},

		// Operations.
		{name: "restart", strike: restart},
		{name: "move", strike: move, underWay: hasLearner},
		{name: "split", strike: split, underWay: isSplitting},
		{name: "replacement", strike: damageDatabase, underWay: hasLearner},
		{name: "rebuild", strike: rebuild, underWay: isRebuilding},
		{name: "recovery", strike: func(t *trial, _ *host) error { return t.reboot(t.stores...) }, underWay: isRecovering},
		{name: "durability", strike: weakenDurability},
		{name: "leases", strike: enableLeases},
	}
}

func troubleKind(name string, trouble Trouble) kind {
	return kind{name: name, simulatedOnly: true, strike: func(t *trial, h *host) error {
		t.lasts(h.Machine.(Simulated).Begin(trouble))
		return nil
	}}
}

// loseDisk brings the machine back with a new, empty disk.
func loseDisk(t *trial, h *host) error {
	// Followers sync only after the leader has answered, so the lost disk may hold the only synced copy of a write.
	t.ledger.unsyncedMayVanish = true
	return t.wipe(h)
}

func loseMachine(t *trial, h *host) error {
	h.gone = true
	return loseDisk(t, h)
}

// damageCopies corrupts old data in the host's replicas. The damage stays unnoticed until a snapshot, a split
// or the final verification reads it.
func damageCopies(t *trial, h *host) error { return t.ledger.destroy(h.DamageCopies) }

func damageDatabase(t *trial, h *host) error { return errors.Join(t.kill(h), h.DamageDatabase()) }

// remount gives the stores their former volumes back, one at a time, after the cluster has gone on without those
// volumes. If no volume is unmounted, the victim first runs on an empty volume.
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

// startClone runs a copy of all directories at other addresses, with a placement driver of its own.
func startClone(t *trial, _ *host) error {
	var driverAddr string
	discardLog := pick(t, false, true)
	for _, original := range t.hosts() {
		h, err := t.newHost("clone", driverAddr)
		if err != nil {
			return err
		}
		if original == t.driver {
			driverAddr = h.Addr()
		}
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

// restart is a planned reboot. The administrator has not asked miructl's ok-to-stop whether the reboot is safe.
func restart(t *trial, h *host) error {
	const gracePeriod = 10 * time.Second
	h.down++
	h.Terminate()
	_ = t.await(gracePeriod, h.ended) // the power is cut even if the process has not ended
	h.down--
	return t.cutPower(h)
}

// move adds a store, and moves a replica of the victim there.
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
	t.request(func() error { return t.miructl("shard", "split", t.load.firstShard(), "--yes") })
	return nil
}

func rebuild(t *trial, h *host) error {
	err := damageCopies(t, h)
	// the error is ignored, because verify fails when it finds the damage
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

func hasLearner(s *pdpb.ShardStatus) bool {
	return slices.ContainsFunc(s.Route.GetPeers(), func(p *metapb.Peer) bool { return p.Role == metapb.PeerRole_PEER_ROLE_LEARNER })
}

func isSplitting(s *pdpb.ShardStatus) bool { return s.Split != nil }

func isRebuilding(s *pdpb.ShardStatus) bool {
	return slices.ContainsFunc(s.Replicas, func(r *pdpb.ReplicaStatus) bool { return r.Report.GetRebuilding() })
}

func isRecovering(s *pdpb.ShardStatus) bool { return s.Shard.GetSeal().GetAttempt() > 0 }
