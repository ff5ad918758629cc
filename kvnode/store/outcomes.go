package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// responseOf converts the outcome of a command to a response. For three kinds of refusal, it adds details that only
// the store knows.
func responseOf(r *Request, c *command.Command, out *effect.Outcome) *kvpb.Response {
	if out.Refusal == effect.AboveLevel {
		return kvpb.ErrorResponse(aboveLevel(r.replica, c.Level()))
	}
	if out.Refusal == effect.ShardEnded {
		return kvpb.ErrorResponse(r.replica.ended())
	}
	response := write.Response(c, out, r.shard())
	if out.Refusal == effect.SessionExpired {
		response.GetError().NowMs = r.replica.time.Load()
	}
	return response
}
