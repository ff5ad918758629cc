package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// This file samples jobs and published messages for the load statistics. The router's usual sampling looks at each
// request to a store, which does not work for them. A job shares its requests with other jobs, and a message never
// goes to a store.

// sampleInJob samples a request of a script or another job for the load statistics. If the job runs again after a
// conflict, its requests count again.
func (s *Server) sampleInJob(caller *guard.Caller, key []byte, r *kvpb.Request, response *kvpb.Response) {
	if pick, ok := s.config.Recorder.Pick(load.CountKeys(r)); ok {
		s.config.Recorder.Add(pick, caller, load.Request{Request: r, Response: response, Shard: s.config.ShardOf(key)})
	}
}

// sampleMessage samples a published message for the load statistics, where it counts as a write by the connection's
// user.
func (c *conn) sampleMessage(args [][]byte) {
	recorder := c.server.config.Recorder
	if pick, ok := recorder.Pick(1); ok {
		recorder.Add(pick, c.caller, load.Request{MessageBytes: commands.ArgBytes(args)})
	}
}
