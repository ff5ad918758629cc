package resp

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// A command that is refused for lack of memory gets TRYAGAIN only if it could fit once other commands have ended.

// noMemory is the error that replaces a response for which there is no memory.
var noMemory = commands.Refused(kvpb.Reason_REASON_BUSY, wire.TooMuchHeld)

// neverFits returns the error text for a command that needs more memory than the given limit allows in total.
func neverFits(cmd *command, what string, limit int64) string {
	subject := "the command"
	if cmd != nil {
		subject = "'" + cmd.Name + "'"
	}
	return fmt.Sprintf("%s needs more memory than this router has for %s (%d bytes): use less at once, or raise --redis-max-held-bytes", subject, what, limit)
}

// errNoRoom returns the error reply for a command that could not get the given total of memory. The reply advises a
// retry only if that total can ever fit into Server.budget.
func (s *Server) errNoRoom(cmd *command, bytes int) string {
	if s.budget.Exceeds(bytes) {
		return "ERR " + neverFits(cmd, "commands and replies", s.budget.Max)
	}
	return wire.ErrTooMuchHeld
}

// explainRefusals checks a command that got the response noMemory, which advises a retry. If the command's responses
// together can never fit into b.budget, the first noMemory is replaced with a permanent error.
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
		responses[first] = commands.Refused(kvpb.Reason_REASON_TOO_LARGE, neverFits(c.cmd, "commands and replies", b.budget.Max))
	}
}
