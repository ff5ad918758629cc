package store

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
)

// readChanged runs on a reader. It returns a page of the pin's records that were written after a position
// of an earlier cut (B9). The rules for positions are those of watches (F5).
func (r *Request) readChanged(after *kvpb.CutPosition) (*kvpb.ScanPageResponse, error) {
	p, from, hashes := r.pin, after.GetPosition(), after.GetRange()
	switch own := p.row.GetRange(); {
	case from == nil || hashes == nil || hashes.First > hashes.Last || own != nil && (hashes.First < own.First || hashes.Last > own.Last):
		// An inherited history also has the keys of other shards, which would pass for deleted (S21).
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the position is missing, or its hashes are not those of one shard in the cut")
	case from.Generation < p.row.GetFormation().NewestLoss():
		return nil, r.changesGone("was recovered, and may have lost writes that the backup has")
	case from.Generation > p.row.Generation || p.history.Recording && from.Version > p.history.Version:
		return nil, r.changesGone("has not reached the position of the backup, so it has been rolled back")
	}
	q := fsm.PageQuery{
		After: from.Version, Generation: p.row.Generation,
		Hashes: partition.Range{First: partition.Hash(hashes.First), Last: partition.Hash(hashes.Last)},
	}
	pinned := fsm.Pinned{Snapshot: p.snapshot, History: p.history, TimeMs: p.timeMs}
	page, err := pinned.ReadChanged(q, func(bytes int) bool { return r.reserveReply(recordOverhead + bytes) })
	switch {
	case errors.Is(err, fsm.ErrNoRoom):
		return nil, errReplyBudgetFull
	case errors.Is(err, fsm.ErrHistoryGone):
		return nil, r.changesGone("no longer has all changes since the last delta: there were too many, or it was too long ago")
	}
	return page, err
}

// changesGone returns HISTORY_GONE. why continues a sentence about the shard.
func (r *Request) changesGone(why string) error {
	return kvpb.Errorf(kvpb.Reason_REASON_HISTORY_GONE, "shard %v %s", r.shard(), why)
}
