package fsmtest

import (
	"testing"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/partition"
)

// A backup during a freeze leaves out an overdue collection. An edit of it would make all later points damaged (B10).
func TestADeltaHasNoEditOfAnOverdueCollection(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	for _, inPart := range []bool{false, true} {
		for _, ttlMs := range []uint64{100, 100_000} {
			s := newSceneWithStaleNames(t, past.Freezes)
			s.apply(command.Command{Kind: command.Expire, Key: prunedKey, Expiry: command.Expiry{Lifetime: command.For, Ms: ttlMs}})
			s.apply(command.Command{Kind: command.SetFreeze, Key: prunedKey, Number: int64(command.BeginFreeze), FreezeID: 1})
			s.nowMs += 1000
			since := s.record(prunedKey).Version

			renewal := command.Command{Kind: command.Expire, Key: prunedKey, Expiry: command.Expiry{Lifetime: command.For, Ms: 200_000}}
			commit := command.Command{Kind: command.Txn, FreezeID: 1, Number: 1, Writes: []command.Command{renewal}}
			if inPart {
				attempt := command.Attempt{ID: command.TxnID{1}, Limit: s.nowMs + 5000}
				commit.Kind, commit.Step = command.TxnPrepare, &command.Step{Attempt: attempt}
				s.apply(commit)
				commit = command.Command{Kind: command.TxnFinish, Step: &command.Step{Attempt: attempt, Commit: true}}
			}
			s.apply(commit)

			pinned := fsm.Pinned{View: s.view, History: s.machine.History(), TimeMs: s.nowMs}
			page, err := pinned.ReadChanged(fsm.PageQuery{After: since, Hashes: partition.Whole}, func(int) bool { return true })
			if err != nil || len(page.Records) != 1 || page.Records[0].Deleted || (len(page.Edits) == 0) != (ttlMs == 100) {
				t.Errorf("in a part: %t, TTL %d ms: the page is %v, %v", inPart, ttlMs, page, err)
			}
		}
	}
}
