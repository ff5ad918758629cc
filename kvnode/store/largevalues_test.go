package store

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// batchSizeEngine records the size of the largest batch.
type batchSizeEngine struct {
	engine.Engine

	greatest *atomic.Int64
}

func (e batchSizeEngine) Commit(b engine.Batch, sync bool) error {
	e.greatest.Store(max(e.greatest.Load(), int64(b.Size())))
	return e.Engine.Commit(b, sync)
}

// Small writes at high offsets each make a large value. A store that held all of them at once
// would run out of memory, and again after each restart.
func TestSmallWritesThatMakeLargeValuesAreCommittedInParts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const keys, large = 80, 1 << 20
		for _, shards := range []int{1, 10} {
			var greatest atomic.Int64
			c := newClusterWith(t, shards, func(c *cluster) {
				c.workers, c.config = 1, func(c *Config) { c.Engine = batchSizeEngine{c.Engine, &greatest} }
			})
			var writers sync.WaitGroup
			for i := range keys {
				writers.Go(func() {
					r := &kvpb.Request{Call: &kvpb.Request_SetRange{SetRange: &kvpb.SetRangeRequest{
						Key: fmt.Append(nil, i), Offset: large - 1, Value: []byte("v"),
					}}}
					if a := c.ask(uint64(i%shards+1), r); a.GetSetRange().GetLength() != large {
						t.Error(a)
					}
				})
			}
			writers.Wait()
			if most := int64(2*fsm.MaxEffects + large); greatest.Load() > most {
				t.Errorf("%d shards: a batch had %d MiB, want at most %d", shards, greatest.Load()>>20, most>>20)
			}
		}
	})
}

// A write refused for its size tells the client whether to retry or to send less.
func TestOversizedWriteErrorNamesTheRemedy(t *testing.T) {
	expire := command.Command{Kind: command.Expire}
	batch := command.Command{Kind: command.Batch, Writes: []command.Command{expire}}
	for _, c := range []struct {
		command command.Command
		outcome effect.Outcome
		want    kvpb.Reason
	}{
		{expire, effect.Outcome{Refusal: effect.EntryBudgetExceeded}, kvpb.Reason_REASON_BUSY},
		{batch, effect.Outcome{Refusal: effect.EntryBudgetExceeded}, kvpb.Reason_REASON_BUSY},
		{batch, effect.Outcome{Writes: []effect.Outcome{{Refusal: effect.BatchTooLarge}}}, kvpb.Reason_REASON_TOO_LARGE},
	} {
		a := responseOf(&Request{Call: &kvpb.Request{}}, &c.command, &c.outcome)
		d := a.GetError()
		if answers := a.GetBatchWrite().GetAnswers(); len(answers) > 0 {
			d = answers[0].GetError()
		}
		if d.GetReason() != c.want || d.GetKind() != kvpb.Kind_KIND_REFUSED {
			t.Errorf("%+v was answered by %v", c.outcome, a)
		}
	}
}
