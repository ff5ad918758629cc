package kvnode

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/kvnode/kept"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// maxKeptCalls bounds the queue of an administrator's calls to read or discard kept copies, which are old data
	// that the store could not prove safe to delete.
	maxKeptCalls = 8
	// keptAnswerTimeout limits the attempts to deliver the answer to such a call. By then the caller has asked again.
	keptAnswerTimeout = 10 * time.Second
)

// keptSources returns the two holders of data that the store keeps for an administrator: former replicas, and the
// directories of replaced stores.
func (n *Node) keptSources() kept.Sources { return kept.Sources{n.store.Kept, n.aside} }

// keptCalls queues an administrator's calls to read or discard kept copies, which are old data that the store could
// not prove safe to delete. The calls arrive with the placement driver's instructions, and must not delay those
// instructions.
type keptCalls chan *pdpb.KeptCall

// answerKeptCalls starts a goroutine that answers an administrator's calls about kept copies, and returns its queue.
// The goroutine answers one call at a time, so that at most one page of data is in memory.
func (n *Node) answerKeptCalls(ctx context.Context) keptCalls {
	calls := make(keptCalls, maxKeptCalls)
	n.loops.Go(func() {
		for {
			select {
			case call := <-calls:
				n.answerKeptCall(ctx, call)
			case <-ctx.Done():
				return
			}
		}
	})
	return calls
}

func (n *Node) answerKeptCall(ctx context.Context, call *pdpb.KeptCall) {
	answer := n.keptSources().Answer(call)
	if discard := call.GetDiscard(); discard != nil && answer.Failure == "" {
		n.config.Log.Warn("discarded a kept copy at an administrator's request", "copy", discard.Name)
		signal(n.reportNow)
	}
	ctx, cancel := context.WithTimeout(ctx, keptAnswerTimeout)
	defer cancel()
	if err := n.pd.AnswerKeptCall(ctx, answer); err != nil {
		n.config.Log.Warn("cannot answer a call for a kept copy", "cause", err)
	}
}

// add queues the calls, and drops those that do not fit. Their callers will retry.
func (queue keptCalls) add(calls []*pdpb.KeptCall) {
	for _, call := range calls {
		select {
		case queue <- call:
		default:
		}
	}
}
