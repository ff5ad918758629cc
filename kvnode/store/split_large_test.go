package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
)

// An entry with large effects is committed before the rest of its batch, on a path of its own.
func TestWritesThatAreCommittedEarlyReachTheChildren(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const large = 1 << 20
		x := newSplitter(t, func(*Config) {})
		x.prepare()
		x.copy(1, 2, 3)
		batch := &kvpb.BatchWriteRequest{}
		for i := range fsm.MaxEffects/large + 1 {
			grow := &kvpb.SetRangeRequest{Key: fmt.Append(nil, "large", i), Offset: large - 1, Value: []byte("v")}
			batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_SetRange{SetRange: grow}})
		}
		x.ask(1, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}})
		children := x.end(1, 2, 3)
		for _, w := range batch.Writes {
			key, child := w.GetSetRange().Key, children[0]
			if uint32(partition.Of(key)) > child.Range.Last {
				child = children[1]
			}
			var got *kvpb.GetResponse
			x.eventually("the child answers", func() bool {
				for id := range x.stores {
					if got = x.callChild(id, child, getCall(string(key))).GetGet(); got != nil {
						break
					}
				}
				return got != nil
			})
			if len(got.Value) != large {
				t.Fatalf("safety violation: shard %d has %d bytes under %q, want %d", child.Id, len(got.Value), key, large)
			}
		}
	})
}
