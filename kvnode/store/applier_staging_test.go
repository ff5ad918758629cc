package store

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// watchedCommits calls a function before each commit.
type watchedCommits struct {
	engine.Engine

	before func(engine.Batch)
}

func (e watchedCommits) Commit(b engine.Batch, sync bool) error {
	e.before(b)
	return e.Engine.Commit(b, sync)
}

// postPieces queues a transaction of puts to shard 1, with all its pieces but the last applied.
func (x *pauseRig) postPieces(keys int, value []byte) {
	data := command.BeginPieced(true)
	for i := range keys {
		data = (&command.Command{Kind: command.Put, Key: fmt.Append(nil, "{t}", i), Value: value}).AppendTo(data)
	}
	pieces := slices.Collect(slices.Chunk(data, 1<<20))
	for i, data := range pieces {
		x.runOnce()
		x.post(x.run(1, "large", new(command.Piece{Number: i, Last: i == len(pieces)-1, Data: data}.Command([]byte("{t}")))))
	}
	x.done = nil
}

func TestOtherShardsPassBetweenTheSmallBatchesOfALargeCommit(t *testing.T) {
	for name, c := range map[string]struct{ keys, valueBytes int }{
		"a long string": {1, 16 << 20},
		"large values":  {32, 512 << 10},
		"many keys":     {16_000, 1},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				x := newPauseRig(t)
				x.postPieces(c.keys, bytes.Repeat([]byte("v"), c.valueBytes))
				stored := func() bool {
					_, ok, _ := x.replicas[1].view.Get(keys.AppendData(nil, []byte("{t}0")))
					return ok
				}
				parts := 0
				x.engine.Engine = watchedCommits{x.engine.Engine, func(b engine.Batch) {
					weight := engine.Weight(b.Len(), b.Size())
					if weight > 2<<20 || (stored() && !slices.Contains(x.done, "large") && weight > 64<<10) {
						t.Errorf("a batch weighs %d KiB; the first key is visible: %t", weight>>10, stored())
					}
					if weight >= 1<<20 {
						parts++
						x.post(x.short(2))
					}
				}}
				x.runOnce()
				if passed := slices.Index(x.done, "large"); passed != parts || parts < 15 || !stored() {
					t.Errorf("%d writes have passed %d parts; answers: %q, faults: %v", passed, parts, x.done, x.faults)
				}
				// A read of the key must wait for the sync of the last part. Only the batch that ends the run follows it.
				if batch := x.unsynced.slot(x.replicas[1].view.Space(), []byte("{t}0")).Load(); batch+1 != x.unsynced.committed.Load() {
					t.Errorf("the first key counts as written by batch %d of %d", batch, x.unsynced.committed.Load())
				}
			})
		})
	}
}
