package kvnode

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/kvnode/kept"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// maxKeptCalls is how many requests to read or discard a kept copy may wait in the store's queue.
	maxKeptCalls = 8
	// An administrator can ask to read or discard a kept copy. keptAnswerTimeout is how long the store tries to deliver
	// its answer. Trying longer is pointless, because the request has been sent again by then.
	keptAnswerTimeout = 10 * time.Second
)

// keptSources returns the owners of the kept replicas, directories and log files.
func (n *Node) keptSources() kept.Sources { return kept.Sources{n.store.Kept, n.aside, &n.oldLogs} }

// keptCalls is the queue of an administrator's requests to read or discard kept copies.
//
// The requests arrive together with the placement driver's instructions. Without the queue, a slow request would
// delay the instructions.
type keptCalls chan *pdpb.KeptCall

// answerKeptCalls starts a goroutine that serves requests to read or discard kept copies. It returns the goroutine's
// queue. Requests run one at a time, so that only one response with data is in memory.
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

// add queues an administrator's requests to read or discard kept copies. If the queue is full, a request is dropped,
// and its sender retries later.
func (queue keptCalls) add(calls []*pdpb.KeptCall) {
	for _, call := range calls {
		select {
		case queue <- call:
		default:
		}
	}
}
