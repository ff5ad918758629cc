package transact

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Forgetter collects the committed transactions that all their shards have applied. Their stored decisions can be
// deleted, and collecting them lets one log entry delete many decisions (X2). The zero value is ready for use.
type Forgetter struct{ attempts []*kvpb.TxnAttempt }

// Add queues a commit that a machine has returned in Work.Forget.
func (f *Forgetter) Add(a *kvpb.TxnAttempt) { f.attempts = append(f.attempts, a) }

// Len counts the commits since the last Flush.
func (f *Forgetter) Len() int { return len(f.attempts) }

// Flush returns a TxnForget for each shard that stores decisions of the queued commits. The responses do not matter.
// If a request fails, the shard later lists its decisions as abandoned, and a router sends another TxnForget (X9).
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
