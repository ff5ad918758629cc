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

// The boot record carries information from one start of a store to the next. It lists the data directory's earlier
// boots. It also records two problems:
//   - The store has lost synced data.
//   - The cluster has refused the directory as an outdated copy.
//
// A supervisor such as systemd restarts a failed store at once. Without the record, the restarted store might
// overlook these problems.

// Start holds the inputs that Open needs to record a new boot of the store.
type Start struct {
	// OSBoot is the boot ID of the machine.
	OSBoot string
	// Random returns random numbers, for the ID of a new data directory and for the nonce that identifies this boot.
	Random func() uint64
	// Suspect says why the engine may have lost synced data (R39). It is nil if there is no sign of that.
	Suspect error
	// RejoinOldCopy lets the store start even though the cluster has refused its data directory as an outdated copy.
	// The replicas then get new IDs.
	RejoinOldCopy bool
	// RestoreAs is the ID of the new cluster that a store joins when it is restored from a volume snapshot (R71). It
	// is zero in a normal start.
	RestoreAs ident.ClusterID
}

// skippedBoots is how far the boot number jumps when a store rejoins with an outdated copy of its data directory.
// Replica IDs contain the boot number, so a number must never be used twice (R2). The copy does not know which
// numbers were used after it was made, and the cluster may not have seen them all either. So the store jumps far past
// the last known number.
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

// readFormer loads l.Former, the record of the last boot that finished loading the Raft logs. If the database has no
// such record yet, readFormer uses the previous boot's record instead, and adds it to the batch b.
func (l *Records) readFormer(b engine.Batch, previous *localpb.Boot) error {
	l.Former = &localpb.Boot{}
	known, err := l.read(formerKey, l.Former)
	if err == nil && !known {
		l.Former = previous
		put(b, formerKey, l.Former)
	}
	return err
}

// restoreAs assigns a store to a new cluster after a restore from a volume snapshot. It returns the record to use as
// the store's previous boot.
//
// Other stores may have newer snapshots, and so may remember votes and entries that this store has forgotten. Every
// replica must therefore get a new ID. A replica gets one if it has no Raft log, so restoreAs deletes the log entries
// saved in the database. The log files need no deletion, because their old cluster ID makes them invalid.
//
// The returned record lists no earlier boots, so that peers do not refuse the data directory as outdated. The new
// replica IDs make this safe.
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
		// Unannounced means that no other process knows of this boot yet. An existing store announces its boot only
		// after loading its Raft logs. For a new store the field is false, because a new store begins by registering
		// with the placement driver.
		Unannounced: l.Identity.Store != 0,
	}
	// Add the previous boot to Ancestors. Skip a boot that failed before any other process saw it. The list has a size
	// limit, and a crash loop must not push out the boots that peers remember.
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
		return nil, fmt.Errorf("this directory was started %d times, so its replica IDs are exhausted; %s", ident.MaxBoot, lineage.KeepDirectory)
	}
	return next, nil
}

// Suspect returns why the store may have lost synced data, or nil. After such a loss, all its replicas must rejoin
// with new IDs (see store.Config.Suspect).
func (l *Records) Suspect() error {
	if l.Boot.Suspect == "" {
		return nil
	}
	return errors.New(l.Boot.Suspect)
}

// PutResumed records that this boot has completed two steps of the start: loading the Raft logs, and marking the
// replicas that may have lost data. Once the batch is synced, the store may tell other processes about this boot.
func (l *Records) PutResumed(b engine.Batch, log metapb.RaftLog) {
	resumed := proto.CloneOf(l.Boot)
	resumed.RaftLog = log
	resumed.Unannounced = false
	resumed.Suspect = ""
	put(b, bootKey, resumed)
	put(b, formerKey, resumed)
}

// RecordSuspect persists that the running store has found a loss of synced data. At the next boot, all its replicas
// rejoin with new IDs.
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

// RecordRefusal is called when a peer or the placement driver has refused this store's data directory as an outdated
// copy. It saves the refusal, so that later starts fail even while that peer or driver is down (R1).
func (l *Records) RecordRefusal(refusal *metapb.OldCopy) error {
	l.bootRecord.Lock()
	defer l.bootRecord.Unlock()
	refused := proto.CloneOf(l.Boot)
	refused.Refusal = proto.CloneOf(refusal)
	refused.Refusal.SeenBoot = max(refusal.SeenBoot, l.Boot.Boot)
	return l.save(bootKey, refused, true)
}
