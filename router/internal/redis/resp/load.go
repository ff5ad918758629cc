package resp

import (
	"context"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// This file samples what the dispatcher cannot for the load statistics. The dispatcher looks at each request to a store. But
// a request may serve several jobs, connections or commands, or be the router's own, and a message never goes to a store.

// sampleShared samples a request that was served by a job, or as part of a larger request. If a job runs again after a
// conflict, its requests count again. Its extra work is at least that of copying its bytes.
func (s *Server) sampleShared(caller *guard.Caller, r *kvpb.Request, response *kvpb.Response, extra work.Units) {
	extra = max(extra, work.Bytes(r.SizeVT()+response.SizeVT()))
	if pick, ok := s.config.Recorder.Pick(load.CountKeys(r), extra); ok {
		s.config.Recorder.Add(pick, caller, load.Request{Request: r, Response: response, ShardOf: s.config.ShardOf})
	}
}

// sampleRepeats samples the reads of a pipeline that have shared the request of an earlier one.
func (c *conn) sampleRepeats(s *slot) {
	config, response := &c.server.config, s.response.Load()
	if response.GetGet() == nil {
		return
	}
	extra := work.Bytes(s.repeats * len(response.GetGet().Value))
	if pick, ok := config.Recorder.Pick(s.repeats, extra); ok {
		use := load.Use{Key: s.Key, Reads: s.repeats, Bytes: s.repeats * (s.Request.SizeVT() + response.SizeVT())}
		config.Recorder.Add(pick, c.caller, load.Request{Uses: []load.Use{use}, ShardOf: config.ShardOf})
	}
}

// sampleWhole runs a command whose requests are the router's own, and counts their work for one use by the connection.
func (c *conn) sampleWhole(ctx context.Context, use load.Use, run func(context.Context)) {
	var tally work.Tally
	run(work.WithTally(ctx, &tally))
	c.server.config.Recorder.AddUse(c.caller, use, tally.Extra())
}

// sampleMessage samples a published message, which counts as a write by the connection's user.
func (c *conn) sampleMessage(args [][]byte) {
	c.server.config.Recorder.AddUse(c.caller, load.Use{Writes: 1, Bytes: commands.ArgBytes(args)}, 0)
}
