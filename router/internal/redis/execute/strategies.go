package execute

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// strategy is a method of committing a command.
type strategy uint8

const (
	// noStrategy means that no further strategy is tried, so the command's current result is final.
	noStrategy strategy = iota
	// direct is the strategy that sends the request straight to the stores. A transaction over several shards is not
	// retried if a lock conflict aborts it.
	direct
	// queued is the strategy that runs the request as a job. The job shares its commit with other jobs on the same
	// keys (queue.go).
	queued
	// onlyQueued is the strategy that runs the request as a job, and never falls back to sending it directly. One use
	// is a write with a very large result. A shard must save the result of each direct write for retries, and cannot
	// save one that large (C12). Another is an EXEC or a command such as MSET that exceeds the limits of a Txn.
	onlyQueued
	// persistent is like the strategy "direct". The difference is that a transaction is retried after lock conflicts,
	// until its deadline.
	persistent
	// editing runs many edits of one string as a job, which copies the string only once (edits.go).
	editing
	// longRead has a store run a reading op with higher limits, and fetches the reply in parts (longread.go).
	longRead
	// located finds the matches of an LREM or LINSERT by a long read, and then writes if the list has not changed.
	located
	// joined is the strategy that merges commands of a pipeline into one request: those on one key, or consecutive ones
	// that must take effect in order (X28). Package resp builds the request, and this package runs it like any other.
	// If it is refused in the end, the commands may be retried one by one (merged.go).
	joined
	// chained runs consecutive commands of a pipeline as jobs of one queue, so that they share commits (chain.go).
	chained
	// perCommand hands the commands of a pipeline back to package resp, which starts each by itself.
	perCommand

	strategyCount
)

type transition struct {
	from  strategy
	after []transact.Refusal
	to    strategy
}

func on(refusals ...transact.Refusal) []transact.Refusal { return refusals }

// anyRefusal matches every refusal.
var anyRefusal []transact.Refusal

// transitions lists every change of strategy (X15). After a refusal, a command follows the first matching row whose
// target it may use.
var transitions = []transition{
	{direct, on(transact.ResultNotKept), longRead},
	{direct, on(transact.ResultNotKept), located},
	// Transactions that keep aborting each other can share a commit as jobs. A job also computes its result in the
	// router, so the shard need not keep it (C12).
	{direct, on(transact.LockedOut, transact.ResultNotKept), queued},
	{direct, on(transact.TooLarge), editing},
	{direct, on(transact.TooLarge), onlyQueued},

	// Locks can succeed where a job kept conflicting, lacked memory for its reads, or exceeded the limits of jobs.
	{queued, on(transact.Busy), direct},
	{queued, on(transact.TooLarge, transact.ResultNotKept), persistent},

	{onlyQueued, on(transact.Busy), onlyQueued},

	{persistent, on(transact.TooLarge), editing},
	{persistent, on(transact.TooLarge), onlyQueued},

	{editing, on(transact.Busy), editing},
	{editing, on(transact.TooLarge), persistent},

	{longRead, on(transact.Busy), longRead},
	// Only a job can hold back the writers that keep changing the list (X18), or has the limits for very many matches.
	{located, on(transact.Busy, transact.TooLarge), queued},

	// The refusal may be due to the size of the request, or to a single command (X43).
	{joined, on(transact.TooLarge, transact.ResultNotKept, transact.Unimplemented, transact.NotAllowed), perCommand},
	// A chain only saves commits, so it must not cause an error that the command alone would not get.
	{chained, anyRefusal, perCommand},
}

// after returns the strategy that follows s, or noStrategy if the result is final. Nothing follows a success or an
// unknown outcome, because the command could then take effect twice (X10).
func (s strategy) after(why transact.Refusal, mayUse func(strategy) bool) strategy {
	if why == transact.NotRefused {
		return noStrategy
	}
	for _, t := range transitions {
		if t.from == s && (t.after == nil || slices.Contains(t.after, why)) && mayUse(t.to) {
			return t.to
		}
	}
	return noStrategy
}

// leadsTo reports whether a response makes a command change from s to the given strategy.
func (s strategy) leadsTo(next strategy, response *kvpb.Response) bool {
	return s.after(refusalOf(transact.Result{Response: response}), func(to strategy) bool { return to == next }) == next
}

// refusalOf is like Result.Refusal, but also knows that a batch is refused by refusing each of its writes alike.
func refusalOf(result transact.Result) transact.Refusal {
	answers := result.Response.GetBatchWrite().GetAnswers()
	if len(answers) == 0 {
		return result.Refusal()
	}
	first := answers[0].GetError()
	for _, a := range answers {
		if d := a.GetError(); d.GetKind() != kvpb.Kind_KIND_REFUSED || d.GetReason() != first.GetReason() {
			return transact.NotRefused
		}
	}
	return transact.Result{Response: kvpb.ErrorResponse(first)}.Refusal()
}
