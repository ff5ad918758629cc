package transact

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Forgetter batches the deletion of stored commit decisions, so that one log entry deletes many (X2). A decision may
// be deleted once all shards of its transaction have applied it. The zero value is ready for use.
type Forgetter struct{ attempts []*kvpb.TxnAttempt }

// Add queues a committed transaction whose stored decision may be deleted. The argument comes from Work.Forget.
func (f *Forgetter) Add(a *kvpb.TxnAttempt) { f.attempts = append(f.attempts, a) }

// Len returns how many transactions Add has queued since the last Flush.
func (f *Forgetter) Len() int { return len(f.attempts) }

// Flush empties the queue. It returns the TxnForget requests that tell the shards to delete the stored commit
// decisions of the queued transactions. The caller may ignore the responses. If a request fails, the shard later
// reports the leftover decisions to a router, which sends another TxnForget (X9).
func (f *Forgetter) Flush(deadline time.Time, table *routes.Table) (steps []*Step) {
	open := map[*routes.Route]*kvpb.TxnForgetRequest{}
	for _, a := range f.attempts {
		route := table.FindHash(partition.Hash(a.Home))
		r := open[route]
		if r == nil || len(r.Attempts) == command.MaxForget {
			r = &kvpb.TxnForgetRequest{}
			open[route] = r
			steps = append(steps, &Step{Request: &kvpb.Request{Call: &kvpb.Request_TxnForget{TxnForget: r}}, Pin: parts.PinOf(route), Deadline: deadline})
		}
		r.Attempts = append(r.Attempts, a)
	}
	f.attempts = nil
	return steps
}
