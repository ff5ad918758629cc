package resp

import (
	"slices"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// This file chooses the error for a command that is refused for lack of memory. The error is TRYAGAIN only if the
// command could fit once other commands have ended.

// noMemory is the error that replaces a response for which there is no memory.
var noMemory = commands.Refused(kvpb.Reason_REASON_BUSY, wire.TooMuchHeld)

// neverFits returns the refusal of a command that needs more memory than the given limit allows in total.
func neverFits(cmd *command, what string, limit int64) *kvpb.ErrorDetail {
	subject := "the command"
	if cmd != nil {
		subject = "'" + cmd.Name + "'"
	}
	return redislimit.Memory.Detail("%s needs more memory than this router has for %s (%d bytes): use less at once, or raise --redis-max-held-bytes",
		subject, what, limit)
}

// errNoRoom returns the error reply for a command that needs the given number of bytes and could not reserve them.
// The reply advises a retry, unless the command needs more than the server's whole memory budget.
func (s *Server) errNoRoom(cmd *command, bytes int) error {
	if s.budget.Exceeds(bytes) {
		return commands.ErrorOf(neverFits(cmd, "commands and replies", s.budget.Max))
	}
	return wire.ErrTooMuchHeld
}

// explainRefusals keeps a client from retrying a command that can never fit into memory. If a response is dropped for
// lack of memory, the client normally gets noMemory, an error that advises a retry. This method substitutes a
// permanent error if the command and its responses need more than the server's whole memory limit.
func (b *batch) explainRefusals(c *call, refs []ref, responses []*kvpb.Response) {
	first := slices.Index(responses, noMemory)
	if first < 0 {
		return
	}
	bytes, counted := budget.Cost(c.held), map[*slot]bool{}
	for _, r := range refs {
		if !counted[r.slot] {
			counted[r.slot] = true
			bytes += r.slot.wanted
		}
	}
	b.lastWanted = bytes
	if b.budget.Exceeds(bytes) {
		responses[first] = kvpb.ErrorResponse(neverFits(c.cmd, "commands and replies", b.budget.Max))
	}
}
