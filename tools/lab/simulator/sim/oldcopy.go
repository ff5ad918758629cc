package sim

import (
	"errors"
	"maps"
	"os"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
)

// proveLineage checks that a starting store's data directory is not an outdated copy (R1). The directory must include
// the store's latest boot and its latest announced sync. Otherwise proveLineage crashes the store. The check runs at
// every start, so it also tests that a current directory is never refused.
//
// In a real cluster, the store's peers make this check with information from its heartbeats. The simulator acts as a
// peer that has received every heartbeat. Lost heartbeats are covered by the model tools/lab/model/copies.pml.
func (n *node) proveLineage() error {
	boot := n.local.Boot
	err := lineage.Check(n.witnessed, lineage.Claim{Boot: boot.Boot, Nonce: boot.Nonce, Ancestors: boot.Ancestors})
	old, refused := errors.AsType[*lineage.OldCopyError](err)
	if !refused {
		n.witnessed = &metapb.BootMark{Boot: boot.Boot, Nonce: boot.Nonce}
		return err
	}
	// The data directory is outdated, so the start is refused. Record the refusal on disk, as a real store does, but
	// only half of the time. The other half simulates a crash before the record is written.
	if n.world.odds(0.5) {
		if err := n.local.RecordRefusal(old.Detail); err != nil {
			return err
		}
	}
	n.stepper = n.store.StepDriver()
	n.crash()
	return err
}

func (w *World) canRestoreOldCopy() bool {
	s := &w.shape
	return s.replicas == 3 && !s.early && !s.quorumLoss && !s.moves && !s.splits && !s.disk && !s.bank
}

// restoreOldCopy tests a follower whose data directory is replaced with an outdated copy. The copy lacks committed
// writes that only this follower and the leader had. The restored follower must not vote, because it could elect the
// other follower, and those writes would be lost. The result is false if the scenario could not be set up.
func restoreOldCopy(w *World) bool {
	leader, followers := w.rolesOfThree()
	if leader == nil || !w.canLoseLog(followers[0]) {
		return false
	}
	victim, lagging := followers[0], followers[1]
	w.network.isolate(lagging.id)
	copiedAt := victim.engine.Sequence()
	restore := victim.copyDirectory()
	if w.odds(0.5) {
		victim.crash()
		victim.start()
	}
	w.focusClients()
	w.awaitWrites(5, second)
	// Wait until the follower ("victim") has announced a sync that is newer than the copy of its directory. Only then
	// are its peers sure to recognize the copy as outdated.
	noticeable := w.until(second, func() bool { return victim.witnessed.Sequence > copiedAt })
	w.spreadClients()
	w.network.heal()
	if !noticeable {
		return false
	}
	leader.crash()
	victim.crash()
	restore()
	for range 3 { // restart the store repeatedly, as a supervisor does
		victim.start()
	}
	w.advance(w.between(500*millisecond, second))
	// Restart the former leader before the store with the outdated directory rejoins, as an administrator would.
	// Otherwise that store could take part in a recovery. The recovery would find synced data missing, and wait for
	// an administrator to accept the possible loss (R24).
	leader.start()
	w.mustWrite(targetShard, availableTimeout)
	victim.rejoinFromOldCopy()
	if !w.poll(recoveryTimeout, func() bool { return w.hasRejoined(victim) }) {
		w.fail("store %v has not rejoined from its old copy", victim.id)
	}
	return true
}

// copyDirectory copies the store's database and log, and returns a function that puts them back.
func (n *node) copyDirectory() (restore func()) {
	database, rows, logDir := n.engine.Copy(), maps.Clone(n.rows), n.dir+"-copy"
	if err := os.CopyFS(logDir, os.DirFS(n.dir)); err != nil {
		n.world.fail("copy %s: %v", n.dir, err)
	}
	return func() {
		n.world.tracef("store %v gets an old copy of its directory", n.id)
		n.engine, n.rows, n.dir = database, rows, logDir
		n.onOldCopy = true
	}
}

// rejoinFromOldCopy restarts a store that was refused because its data directory is an outdated copy. Like an
// administrator, it uses --copied-raft-log=discard.
func (n *node) rejoinFromOldCopy() {
	// Start the store many times. It can rejoin only once a refused start has recorded on disk that the data
	// directory is outdated. In the simulator, each refused start writes that record with a probability of only 50%.
	const maxStarts = 64
	n.rejoinOldCopy, n.lost = true, true
	for range maxStarts {
		n.start()
	}
	n.rejoinOldCopy, n.onOldCopy = false, false
}
