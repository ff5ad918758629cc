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

// An incoming snapshot is normally written to disk while the replica's old data still exists. If the disk cannot hold
// both, the old data is given up first (R74). That takes three steps, and a crash may follow any of them:
//
//  1. A snapshot fails on a full disk. The replica reports how many bytes are missing (noteFailure).
//  2. The placement driver verifies that a majority has good data without this replica, and then seals this replica.
//     It cancels the seal if the disk gains enough room, or if that majority is lost.
//  3. makeRoom replaces the replica by an empty one, in one synced batch. The empty replica rejoins with a new ID
//     (R7).

// shortage says that an incoming snapshot would fit on the disk only if the replica's old data were deleted first.
// "bytes" estimates how much more free space is needed. The store reports a shortage only after a snapshot has really
// failed.
//
// failedMs is the time of that failure. offeredMs is when another store last tried to send the snapshot. These times
// are on the store's monotonic clock.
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

// roomNeeded returns how many bytes of disk space must be freed before the replica can receive its snapshot. It
// returns zero if no snapshot is arriving, and no store has tried to send one within the last shortageReportedMs. The
// caller holds Store.mu.
func (l *lifecycle) roomNeeded(nowMs uint64) uint64 {
	if l.shortage.space != l.copySpace() || (l.incoming == nil && nowMs > l.shortage.offeredMs+shortageReportedMs) {
		return 0
	}
	return l.shortage.bytes
}

// checkShortage refuses a snapshot if a recent one ran out of disk space, and the space is still lacking. Filling the
// disk again would harm the store's other replicas.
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
		return 0 // the old data has just been replaced, so there is nothing to drop
	}
	defer view.Release()
	if state, _, err := fsm.Load(view); err == nil && state.Applied.Index == 0 {
		return 0 // the replica is empty, so dropping its data would free nothing
	}
	if free+view.Size().HeldBytes < r.header.Bytes+reserve.Floor() {
		return 0
	}
	return ample - free
}

// noteFailure handles the error of an incoming snapshot. If the disk was full, it saves the estimate of the missing
// bytes, which the store then reports to the placement driver.
func (r *incomingSnapshot) noteFailure(err error) {
	if !errors.Is(err, diskspace.ErrFull) || r.shortage.bytes == 0 {
		return
	}
	now := r.store.config.Raft.Elapsed()
	r.shortage.failedMs, r.shortage.offeredMs = now, now
	r.store.update(r.header.Shard, func(l *lifecycle) { l.shortage = r.shortage })
	r.store.changed()
}

// makeRoom frees disk space for a snapshot, as instructed by the placement driver. It replaces a sealed replica by an
// empty one. The old data is deleted only if other replicas provably hold all its writes (R63).
//
// If the replica's seal is newer than the instruction, makeRoom does nothing. That seal belongs to a recovery, so the
// replica must stay sealed (R19).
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
		// Give the empty replica a new ID. A recovery may have made the old ID a member of the new generation. Under
		// that ID, the replica would count as holding all data up to the base (R20).
		catalogue: &localpb.Replica{Shard: row, Peer: uint64(s.newReplicaID()), State: localpb.ReplicaState_REPLICA_STATE_RUNNING},
		former:    engine.Space(d.row.Space), heldIndex: instr.HeldIndex,
		damage: d.damage, maxVote: d.row.Seal.GetMaxTerm(),
	})
}
