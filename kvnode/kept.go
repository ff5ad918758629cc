package kvnode

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/kvnode/kept"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// maxKeptCalls bounds the calls that wait for their turn.
	maxKeptCalls = 8
	// keptAnswerTimeout ends the attempts to deliver an answer. The caller has asked again by then.
	keptAnswerTimeout = 10 * time.Second
)

// keptSources lists what holds the store's kept copies.
func (n *Node) keptSources() kept.Sources { return kept.Sources{n.store.Kept, n.aside} }

// keptCalls queues the administrator's calls for kept copies. The calls arrive with the placement driver's
// instructions, and must not delay them.
type keptCalls chan *pdpb.KeptCall

// answerKeptCalls starts the loop that answers one call at a time, so that at most one page is in memory.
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

// add drops the calls that find the queue full. Their callers ask again.
func (queue keptCalls) add(calls []*pdpb.KeptCall) {
	for _, call := range calls {
		select {
		case queue <- call:
		default:
		}
	}
}
