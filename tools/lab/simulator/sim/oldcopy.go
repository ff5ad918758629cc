package sim

import (
	"errors"
	"maps"
	"os"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
)

// proveLineage checks that a starting store continues from its latest boot and sync. If it does not, its data
// directory is an outdated copy, and proveLineage crashes the store (R1). The check runs at every start, so it also
// tests that an up-to-date directory is never refused.
//
// In a real cluster the store's peers make this check, using what they have learnt from its heartbeats. The simulator
// acts as a peer that has missed no heartbeat. The model tools/lab/model/copies.pml covers peers that have missed
// some.
func (n *node) proveLineage() error {
	boot := n.local.Boot
	err := lineage.Check(n.witnessed, lineage.Claim{Boot: boot.Boot, Nonce: boot.Nonce, Ancestors: boot.Ancestors})
	old, refused := errors.AsType[*lineage.OldCopyError](err)
	if !refused {
		n.witnessed = &metapb.BootMark{Boot: boot.Boot, Nonce: boot.Nonce}
		return err
	}
	// The store may not start, because its data directory is outdated. A real store records this refusal on disk.
	// Skip that half of the time, to simulate a crash just before the record is written.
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

// restoreOldCopy lets a leader commit writes with one follower, and then replaces that follower's directory by an
// earlier copy. The restored follower must not vote, because it could help to elect the other follower, which also
// lacks those writes. restoreOldCopy reports whether it could set up this situation.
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
	// Wait until the victim has told its peers of a sync that happened after its directory was copied. Only then is
	// the cluster sure to recognize the copy as outdated.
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
	// Start the intact stores first, as an administrator would. Otherwise a recovery could include the store with the
	// outdated directory, and would then wait for an administrator's decision (R24).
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
// administrator, it uses --copied-raft-log=discard, which lets the store rejoin with new replica IDs.
func (n *node) rejoinFromOldCopy() {
	// Start the store repeatedly. It can rejoin only after an earlier start has recorded on disk that the data
	// directory is outdated. The simulator crashes half of the starts before they write that record.
	const maxStarts = 64
	n.rejoinOldCopy, n.lost = true, true
	for range maxStarts {
		n.start()
	}
	n.rejoinOldCopy, n.onOldCopy = false, false
}
