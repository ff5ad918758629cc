package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// The dispatcher samples most requests for the load statistics. This file samples the two kinds that it cannot: jobs,
// whose reads and commit are shared with other jobs, and published messages, which reach no store.

// sampleInJob samples a request of a script or another job for the load statistics. If the job runs again after a
// conflict, its requests count again.
func (s *Server) sampleInJob(caller *guard.Caller, key []byte, r *kvpb.Request, response *kvpb.Response) {
	if pick, ok := s.config.Recorder.Pick(load.CountKeys(r)); ok {
		s.config.Recorder.Add(pick, caller, load.Request{Request: r, Response: response, Shard: s.config.ShardOf(key)})
	}
}

// sampleMessage counts a published message as a write of its user.
func (c *conn) sampleMessage(args [][]byte) {
	recorder := c.server.config.Recorder
	if pick, ok := recorder.Pick(1); ok {
		recorder.Add(pick, c.caller, load.Request{MessageBytes: commands.ArgBytes(args)})
	}
}
