package resp

import (
	"strings"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

// claimSlot counts the connection against the connection limit of its user's namespace. It returns the error reply or
// "".
func (c *conn) claimSlot() string {
	if d := c.caller.ClaimConnection(c.slot); d != nil {
		n, _ := c.caller.Namespace() // c.namespace may not have been updated yet
		c.server.activityOf(n.ID).rejected.Add(1)
		return commands.ErrMaxClients + ": " + d.Message
	}
	return ""
}

// claimSlotOrRestore counts the connection against its namespace's connection limit after a login. If the new
// namespace is at its limit, the method restores the former user, and counts the connection for that user's namespace
// again.
func (c *conn) claimSlotOrRestore(restoreLogin func()) string {
	wasClaimed := c.slot.Claimed()
	errText := c.claimSlot()
	if errText == "" {
		return ""
	}
	restoreLogin()
	if wasClaimed {
		// If another connection has taken the place meanwhile, this call fails, and the next command gets the
		// refusal.
		c.claimSlot()
	}
	return errText
}

// acquireLasting charges Server.budget with memory that a client can hold indefinitely. The memory must also fit into
// the user's share of Server.lasting.
func (s *Server) acquireLasting(owner string, n int) bool {
	if !s.lasting.TryAcquire(owner, n) {
		return false
	}
	if !s.budget.TryAcquire(n) {
		s.lasting.Release(owner, n)
		return false
	}
	return true
}

// withShare inserts a description of the user's share of a memory budget into an error reply of the form "cause:
// remedy", after the cause.
func withShare(errText string, room *budget.Shared, owner string) string {
	return strings.Replace(errText, ": ", room.Explain(owner, "bytes")+": ", 1)
}
