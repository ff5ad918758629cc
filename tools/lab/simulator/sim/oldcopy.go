package sim

import (
	"errors"
	"maps"
	"os"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
)

// proveLineage checks whether a starting store runs on an old copy of its directory (R1). It acts as a peer that has
// received all of the store's heartbeats. Every start of every run thus also tests that a current directory is never
// taken for an old copy. tools/lab/model/copies.pml covers peers that have missed heartbeats.
func (n *node) proveLineage() error {
	boot := n.local.Boot
	err := lineage.Check(n.witnessed, lineage.Claim{Boot: boot.Boot, Nonce: boot.Nonce, Ancestors: boot.Ancestors})
	old, refused := errors.AsType[*lineage.OldCopyError](err)
	if !refused {
		n.witnessed = &metapb.BootMark{Boot: boot.Boot, Nonce: boot.Nonce}
		return err
	}
	if n.world.odds(0.5) { // otherwise the store is killed before it has recorded the refusal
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

// restoreOldCopy lets a leader commit writes with one follower, and then replaces that follower's directory by an
// earlier copy. If the copy voted, it would elect the other follower, which lacks those writes. restoreOldCopy
// reports whether it could set up this situation.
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
	// An old copy is certain to be detected only once the cluster has heard of a sync that the copy lacks.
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
	// Start the intact stores first, as an administrator would. A recovery that included the old copy would wait for
	// the administrator's decision (R24).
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

// rejoinFromOldCopy restarts a store with --copied-raft-log=discard, as an administrator would after the store was
// refused as an old copy.
func (n *node) rejoinFromOldCopy() {
	const maxStarts = 64 // each start records the refusal with a probability of one half
	n.rejoinOldCopy, n.lost = true, true
	for range maxStarts {
		n.start()
	}
	n.rejoinOldCopy, n.onOldCopy = false, false
}
