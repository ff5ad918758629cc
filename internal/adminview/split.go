package adminview

import "github.com/miruvor/miruvor/proto/pdpb"

// Split is the latest attempt to split a shard.
type Split struct {
	// State is one of these:
	//   - "building": the stores are copying the parent shard into the child shards.
	//   - "ready": the copies are complete.
	//   - "ended": the children serve requests in place of the parent.
	//   - "done": the parent's replicas have also been discarded.
	//   - "void": the split was abandoned.
	State     string   `json:"state"`
	Attempt   uint64   `json:"attempt"`
	Children  []uint64 `json:"children"`
	Operation uint64   `json:"operation"`
	By        string   `json:"by"`
	Why       string   `json:"why"`
	Began     string   `json:"began,omitempty"`
	Ended     string   `json:"ended,omitempty"`
	// Reason says why the split was abandoned (state "void"), or why it is being cancelled.
	Reason string `json:"reason,omitempty"`

	// The fields below show the progress of a running split. Step is the number of the current step, from 1. Waits
	// says what that step is waiting for. LeftMs estimates the remaining time.
	Steps      []string `json:"steps,omitempty"`
	Step       uint32   `json:"step,omitempty"`
	Waits      string   `json:"waits,omitempty"`
	BytesDone  uint64   `json:"bytes_done,omitempty"`
	BytesTotal uint64   `json:"bytes_total,omitempty"`
	BytesRate  uint64   `json:"bytes_per_second,omitempty"`
	LeftMs     uint64   `json:"left_ms,omitempty"`
}

// splitOf describes a shard's latest split attempt for display. It returns nil if there has been none.
func splitOf(s *pdpb.ShardStatus) *Split {
	record, progress := s.GetShard().GetSplit(), s.GetSplit()
	if record == nil {
		return nil
	}
	return &Split{
		State: enumText(record.State.String(), "SPLIT_STATE_"), Attempt: record.Attempt, Children: record.ChildIDs(),
		Operation: record.Operation, By: record.By, Why: record.Why,
		Began: Clock(record.BeganMs), Ended: Clock(record.EndedMs), Reason: record.CancelReason,
		Steps: progress.GetSteps(), Step: progress.GetStep(), Waits: progress.GetWaits(),
		BytesDone: progress.GetBytesDone(), BytesTotal: progress.GetBytesTotal(), BytesRate: progress.GetBytesRate(), LeftMs: progress.GetLeftMs(),
	}
}
