package sim

import (
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// serveFlush deletes all notes in one transaction (X62). For the checker, that finds them all absent at one moment.
func (r *router) serveFlush(c *bankCall, respond func(*kvpb.Response)) {
	flush := r.coordinator.BeginFlush([]keyspace.Range{keyspace.WithPrefix([]byte(notePrefix))}, r.now().Add(r.bank.callTimeout().duration()))
	(&machineRun{router: r, machine: flush, call: c, done: func() {
		if d := flush.Err(); d != nil {
			respond(kvpb.ErrorResponse(d))
			return
		}
		r.bank.counts.Flushes++
		respond(c.answerFrom(nil))
	}}).advance()
}
