package store

import (
	"errors"
	"fmt"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// A snapshot is staged beside the copy that it replaces. If the disk cannot hold both, the old copy is given up first
// (R74). A crash may follow any of the steps:
//
//	noteFailure  a snapshot runs out of space, and the replica reports its shortage
//	seal         the placement driver has the other copies verified, and then stops the replica;
//	             the driver lifts the seal if the shortage ends or the verification no longer holds
//	makeRoom     one synced batch replaces the replica by an empty one, which rejoins with a new ID (R7)

// shortage says that a snapshot would fit on the disk only if the replica's old data were deleted first. Sizes are
// estimates, so a shortage is reported only once a snapshot has really failed. The times are on the store's monotonic
// clock.
type shortage struct {
	space               engine.Space
	bytes               uint64
	failedMs, offeredMs uint64
}

// copySpace returns the space of the replica's data, zero if it has none. The caller holds Store.mu.
func (l *lifecycle) copySpace() engine.Space {
	switch {
	case l.running != nil:
		return l.running.view.Space()
	case l.sealed != nil:
		return engine.Space(l.sealed.row.Space)
	}
	return 0
}

// roomNeeded returns how many bytes the disk lacks for the replica's snapshot. It returns zero once snapshots
// are no longer offered. The caller holds Store.mu.
func (l *lifecycle) roomNeeded(nowMs uint64) uint64 {
	if l.shortage.space != l.copySpace() || l.incoming == nil && nowMs > l.shortage.offeredMs+shortageReportedMs {
		return 0
	}
	return l.shortage.bytes
}

// checkShortage refuses a snapshot that would run out of disk space as an earlier one did. Filling the disk again
// would harm the store's other replicas.
func (r *incomingSnapshot) checkShortage() (err error) {
	s, now := r.store, r.store.config.Raft.Elapsed()
	s.update(r.header.Shard, func(l *lifecycle) { r.shortage.space = l.copySpace() })
	r.shortage.bytes = r.missingBytes()
	s.update(r.header.Shard, func(l *lifecycle) {
		if l.shortage.space != r.shortage.space || r.shortage.bytes == 0 {
			l.shortage = shortage{}
			return
		}
		l.shortage.bytes, l.shortage.offeredMs = r.shortage.bytes, now
		if now < l.shortage.failedMs+shortageRetryMs {
			err = fmt.Errorf("store %v lacks %s for a second copy of shard %v; see miructl cluster health",
				s.config.Store, humanize.IBytes(r.shortage.bytes), r.header.Shard)
		}
	})
	return err
}

// missingBytes estimates how many bytes the disk lacks to hold both the replica's old data and the snapshot. It
// returns zero if dropping the old data would not help.
func (r *incomingSnapshot) missingBytes() uint64 {
	c := &r.store.config
	if c.FreeBytes == nil || r.shortage.space == 0 {
		return 0
	}
	var reserve diskspace.Reserve
	if e, ok := c.Engine.(interface{ DiskReserve() diskspace.Reserve }); ok {
		reserve = e.DiskReserve()
	}
	free, ample := c.FreeBytes(), r.header.Bytes+r.header.Bytes/snapshotErrorParts+reserve.Low()
	if free >= ample {
		return 0
	}
	view, err := c.Engine.View(r.shortage.space)
	if err != nil {
		return 0 // the old copy has just been replaced
	}
	defer view.Release()
	if state, _, err := fsm.Load(view); err == nil && state.Applied.Index == 0 {
		return 0 // the old copy is empty already
	}
	if free+view.Size().Bytes < r.header.Bytes+reserve.Floor() {
		return 0
	}
	return ample - free
}

// noteFailure records the estimated lack of disk space for the store's next report, if the snapshot has really failed
// on a full disk.
func (r *incomingSnapshot) noteFailure(err error) {
	if !errors.Is(err, diskspace.ErrFull) || r.shortage.bytes == 0 {
		return
	}
	now := r.store.config.Raft.Elapsed()
	r.shortage.failedMs, r.shortage.offeredMs = now, now
	r.store.update(r.header.Shard, func(l *lifecycle) { l.shortage = r.shortage })
	r.store.changed()
}

// makeRoom replaces a sealed replica by an empty replica, to free disk space for a snapshot. KeptCopies decides as
// usual whether the old data is deleted or kept (R63). An instruction from before a recovery is ignored, because it
// must not undo that recovery's seal (R19).
func (s *Store) makeRoom(l *lifecycle, promised *metapb.Shard, instr *pdpb.MakeRoom) {
	d := l.sealed
	if d == nil || d.row.Peer != instr.Peer || d.row.Space == 0 {
		return
	}
	if d.row.Seal.GetAttempt() > promised.GetSeal().GetAttempt() || d.row.Seal.GetGeneration() > promised.Generation {
		return
	}
	s.log.Warn("giving up a copy to make room for its snapshot", "shard", l.shard, "applied", d.state.Applied.Index, "others", instr.HeldIndex)
	row := proto.CloneOf(promised)
	s.beginForming(&creation{
		row: row, writeState: true, state: fsm.State{Generation: promised.Generation},
		// The empty replica gets a new ID. A recovered generation may list the sealed ID as a member, and no member
		// may start below that generation's base (R20).
		catalogue: &localpb.Replica{Shard: row, Peer: uint64(s.newReplicaID()), State: localpb.ReplicaState_REPLICA_STATE_RUNNING},
		former:    engine.Space(d.row.Space), heldIndex: instr.HeldIndex,
		damage: d.damage, maxVote: d.row.Seal.GetMaxTerm(),
	})
}
