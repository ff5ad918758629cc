package localspace

import (
	"cmp"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

// A supervisor restarts a store at once, so anything that one start learns about the data directory must be saved for
// the next start. The boot record saves the directory's earlier boots, whether the directory was refused as an old
// copy, and any loss of synced data.

// Start is what a process knows when it opens the local space.
type Start struct {
	// OSBoot is the boot ID of the machine.
	OSBoot string
	// Random draws the directory ID and the nonce.
	Random func() uint64
	// Suspect says why the engine may have lost synced data (R39). It is nil if there is no sign of that.
	Suspect error
	// RejoinOldCopy lets a directory that was refused as an old copy start, with new replica IDs.
	RejoinOldCopy bool
	// RestoreAs, if not zero, is the cluster that the store belongs to from this boot on (R71).
	RestoreAs ident.ClusterID
}

// skippedBoots applies when a store rejoins on an old copy of its directory. The store's boot number jumps this far
// beyond the last boot known to the process that refused the store. That process may have missed some restarts, whose
// replica IDs must not be used again (R2).
const skippedBoots = 1000

// begin reads the store's identity and previous boot, and durably writes the record of this boot.
func (l *Records) begin(start Start) error {
	known, err := l.read(identityKey, l.Identity)
	if err != nil {
		return err
	}
	durability := &localpb.Durability{}
	if _, err := l.read(durabilityKey, durability); err != nil {
		return err
	}
	l.plan = durability.Plan
	previous := &localpb.Boot{}
	booted, err := l.read(bootKey, previous)
	if err != nil {
		return err
	}
	l.Found = &metapb.BootMark{Boot: previous.Boot, Nonce: previous.Nonce, Sequence: l.engine.Sequence()}
	b := l.engine.NewBatch()
	defer b.Release()
	if booted {
		if err := l.readFormer(b, previous); err != nil {
			return err
		}
	}
	if !known {
		l.Identity = &localpb.Identity{Format: Format, DirectoryId: fmt.Sprintf("%016x%016x", start.Random(), start.Random())}
		put(b, identityKey, l.Identity)
	}
	if start.RestoreAs != 0 && l.Identity.Store != 0 && l.Identity.Cluster != uint64(start.RestoreAs) {
		if previous, err = l.restoreAs(b, start.RestoreAs, previous); err != nil {
			return err
		}
	}
	if l.Boot, err = l.bootAfter(previous, start); err != nil {
		return err
	}
	put(b, bootKey, l.Boot)
	if err := l.engine.Commit(b, true); err != nil {
		return fmt.Errorf("record the start of boot %d: %w", l.Boot.Boot, err)
	}
	return nil
}

// readFormer sets l.Former to the last boot that got as far as resuming the Raft logs. By default that is the
// previous boot.
func (l *Records) readFormer(b engine.Batch, previous *localpb.Boot) error {
	l.Former = &localpb.Boot{}
	known, err := l.read(formerKey, l.Former)
	if err == nil && !known {
		l.Former = previous
		put(b, formerKey, l.Former)
	}
	return err
}

// restoreAs moves the store to another cluster, and returns the record to use as its previous boot there.
//
// The other stores may have been copied later, and know of votes, entries and boots that this directory lacks. So no
// replica keeps its ID: the saved log tails are dropped, and the log files belong to the former cluster. With new
// IDs, the check for old copies is unnecessary. The store passes that check because it lists no earlier boots.
func (l *Records) restoreAs(b engine.Batch, cluster ident.ClusterID, previous *localpb.Boot) (*localpb.Boot, error) {
	l.Identity.Cluster = uint64(cluster)
	put(b, identityKey, l.Identity)
	b.Delete(engine.Local, addressesKey)
	if err := l.DropTails(b); err != nil {
		return nil, fmt.Errorf("delete the saved log tails: %w", err)
	}
	last := cmp.Or(previous.Refusal.GetSeenBoot(), previous.Boot)
	return &localpb.Boot{Boot: last + skippedBoots, Suspect: previous.Suspect, Unannounced: true}, nil
}

// bootAfter builds the record of this boot from the record of the previous boot. In a new directory, the previous
// record is empty.
func (l *Records) bootAfter(previous *localpb.Boot, start Start) (*localpb.Boot, error) {
	next := &localpb.Boot{
		Format: Format, Boot: previous.Boot + 1, Nonce: start.Random(), OsBootId: start.OSBoot,
		Ancestors: previous.Ancestors, Suspect: previous.Suspect,
		Unannounced: l.Identity.Store != 0, // A new store announces its boot by registering, before it resumes any Raft log.
	}
	// Failed starts are not listed as ancestors, so that a crash loop cannot push the boots that really ran out of
	// the list.
	if previous.Boot != 0 && !previous.Unannounced {
		parent := &metapb.BootMark{Boot: previous.Boot, Nonce: previous.Nonce, Sequence: l.engine.Sequence()}
		next.Ancestors = lineage.Extend(next.Ancestors, parent)
	}
	if start.Suspect != nil {
		next.Suspect = start.Suspect.Error()
		next.Ancestors = lineage.WithoutSequences(next.Ancestors)
	}
	if previous.Refusal != nil {
		refusal := &lineage.OldCopyError{Detail: previous.Refusal}
		if !start.RejoinOldCopy {
			return nil, fmt.Errorf("store %d was refused at an earlier start: %w; %s", l.Identity.Store, refusal, lineage.Remedy)
		}
		next.Boot = previous.Refusal.SeenBoot + skippedBoots
		next.Ancestors = nil
		next.Suspect = refusal.Error()
	}
	if next.Boot > ident.MaxBoot {
		return nil, fmt.Errorf("this directory was started %d times; its replica IDs are exhausted: start the store on an empty directory", ident.MaxBoot)
	}
	return next, nil
}

// Suspect returns why this boot must give up all replica IDs (store.Config.Suspect), or nil.
func (l *Records) Suspect() error {
	if l.Boot.Suspect == "" {
		return nil
	}
	return errors.New(l.Boot.Suspect)
}

// PutResumed records that this boot has resumed the Raft logs and recorded any damage to them. Once the batch is
// synced, the store may announce this boot to other processes.
func (l *Records) PutResumed(b engine.Batch, log metapb.RaftLog) {
	resumed := proto.CloneOf(l.Boot)
	resumed.RaftLog = log
	resumed.Unannounced = false
	resumed.Suspect = ""
	put(b, bootKey, resumed)
	put(b, formerKey, resumed)
}

// RecordSuspect persists that the running store has found a loss of synced data. The next boot
// then gives up all replica IDs.
func (l *Records) RecordSuspect(why error) error {
	l.bootRecord.Lock()
	defer l.bootRecord.Unlock()
	boot := &localpb.Boot{}
	if _, err := l.read(bootKey, boot); err != nil {
		return err
	}
	boot.Suspect = why.Error()
	return l.save(bootKey, boot, true)
}

// RecordRefusal persists that a peer or the placement driver has recognised this directory as an old copy. Later
// starts then fail even if that process is down (R1).
func (l *Records) RecordRefusal(refusal *metapb.OldCopy) error {
	l.bootRecord.Lock()
	defer l.bootRecord.Unlock()
	refused := proto.CloneOf(l.Boot)
	refused.Refusal = proto.CloneOf(refusal)
	refused.Refusal.SeenBoot = max(refusal.SeenBoot, l.Boot.Boot)
	// Releases up to 0.4 ignore the recorded refusal, but the maximum boot number keeps them from starting.
	refused.Boot = ident.MaxBoot
	return l.save(bootKey, refused, true)
}
