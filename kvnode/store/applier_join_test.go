package store

import (
	"errors"
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// pieced returns the only piece of a transaction that takes long enough to pause.
func (x *pauseRig) pieced(id ident.ShardID) job {
	op := collection.AppendOp(nil, &collection.Op{Code: collection.LRem, Ints: []int64{0}, Args: [][]byte{[]byte("absent")}})
	search := command.Command{Kind: command.Collection, Key: []byte("list"), Value: op}
	piece := command.Piece{Last: true, Data: search.AppendTo(command.BeginPieced(false))}
	return x.run(id, fmt.Sprint("pieced ", id), new(piece.Command(search.Key)))
}

func TestOtherShardsPassACommitInPiecesUpToOneOfTheirOwn(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		taken := job{replica: x.replicas[4], task: taskFunc(func() { x.done = append(x.done, fmt.Sprint("slots ", len(x.store.joinSlot))) })}
		x.post(x.pieced(1), x.short(2), x.pieced(2), x.short(2), x.short(3), taken)
		x.want(t, "short 2", "short 3", "slots 1", "pieced 1", "pieced 2", "short 2")
		if len(x.store.joinSlot) > 0 {
			t.Error("the applier keeps the slot")
		}
	})
}

func TestACommitInPiecesWaitsForThatOfAnotherApplier(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.store.joinSlot <- struct{}{}
		pauses := 0
		var other taskFunc
		other = func() {
			if pauses++; pauses < 100 { // far more than the commit makes by itself
				x.post(job{replica: x.replicas[3], task: other})
				return
			}
			x.done = append(x.done, "other applier")
			<-x.store.joinSlot
		}
		x.post(x.pieced(1), x.short(2), job{replica: x.replicas[3], task: other})
		x.want(t, "short 2", "other applier", "pieced 1")
	})
}

func TestAFaultEndsTheWaitOfACommitInPieces(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.store.joinSlot <- struct{}{}
		x.engine.err = errors.New("broken")
		x.post(x.pieced(1), x.short(2))
		x.runOnce()
		if got := fmt.Sprint(x.done); got != "[short 2 failed pieced 1 failed]" || len(x.store.joinSlot) != 1 {
			t.Errorf("answered %s, with %d slots taken", got, len(x.store.joinSlot))
		}
	})
}

func TestAWaitingCommitInPiecesLeavesRoomInTheQueue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.queued.Store(0) // the rig's own runs were not counted
		put := command.Command{Kind: command.Put, Key: []byte("k"), Value: make([]byte, maxQueuedBatches*x.batchBytes)}
		piece := command.Piece{Last: true, Data: put.AppendTo(command.BeginPieced(false))}
		x.enqueue(x.pieced(1))
		x.enqueue(x.run(2, "pieced 2", new(piece.Command(put.Key))))
		x.post(job{replica: x.replicas[4], task: taskFunc(func() { x.tryEnqueue(x.short(3)) })})
		x.want(t, "short 3", "pieced 1", "pieced 2")
	})
}
