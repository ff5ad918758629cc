package execute

import (
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
)

// This file recognizes the errors that merged commands might not get alone (X43).

// errCannotShare is the refusal of merged commands that must run one by one. No client sees it.
var errCannotShare = kvpb.Error(redislimit.Request.Detail("the commands of the pipeline cannot share a request"))

// RunsPerCommand reports whether pipelined commands that were merged into one request must be retried one by one. The
// argument is the response to that request. If the result is true, the request was refused and had no effect.
func RunsPerCommand(response *kvpb.Response) bool { return joined.leadsTo(perCommand, response) }

// failedForMerging reports whether merged commands have met conflicts or a lack of memory in a job that only their
// joint size has required.
//
// Any other BUSY is final. Each command alone would probably get it too, and would wait a whole timeout for it.
func (x *execution) failedForMerging(why transact.Refusal) bool {
	needsJob := x.strategy == onlyQueued || x.strategy == editing || (x.strategy == queued && x.resultNotKept)
	return x.merged && needsJob && why == transact.Busy
}

// mayHaveMetLimit reports whether the last request of a job may have exceeded a limit. Outside a shared commit, the
// same command can have higher limits. The Tx knows the reason only for the last op, so the error reply of any earlier
// op counts too.
func mayHaveMetLimit(tx *optimistic.Tx, response *kvpb.Response) bool {
	if tx.OpRefusal().IsLimit() || response.GetError().GetReason() == kvpb.Reason_REASON_TOO_LARGE {
		return true
	}
	if answers := response.GetTxn().GetAnswers(); len(answers) > 1 {
		return slices.ContainsFunc(answers, func(a *kvpb.TxnAnswer) bool {
			return isErrorReply(a.GetWrite().GetGeneric().GetText()) || (a.GetGet().GetIsReply() && isErrorReply(a.GetGet().Value))
		})
	}
	return slices.ContainsFunc(response.GetBatchWrite().GetAnswers(), func(a *kvpb.WriteAnswer) bool { return isErrorReply(a.GetGeneric().GetText()) })
}

func isErrorReply(r collection.Reply) bool {
	if len(r) == 0 {
		return false
	}
	first, _ := r.Next()
	return first.Kind == collection.KindError
}
