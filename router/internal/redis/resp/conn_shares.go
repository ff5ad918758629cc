package resp

import (
	"errors"
	"strings"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

// claimSlot counts the connection against the connection limit of its user's namespace. It returns the error reply or
// "".
func (c *conn) claimSlot() string {
	if d := c.caller.ClaimConnection(c.slot); d != nil {
		n, _ := c.caller.Namespace() // Use the caller's namespace, because c.namespace is out of date right after a login.
		c.server.activityOf(n.ID).rejected.Add(1)
		return commands.ErrMaxClients + ": " + d.Message
	}
	return ""
}

// claimSlotOrRestore is called after a login, and takes a slot in the new user's namespace. A slot is one of the
// limited number of connections that a namespace may have. If no slot is free, the method undoes the login and
// returns the error reply.
func (c *conn) claimSlotOrRestore(restoreLogin func()) string {
	wasClaimed := c.slot.Claimed()
	errText := c.claimSlot()
	if errText == "" {
		return ""
	}
	restoreLogin()
	if wasClaimed {
		// Count the connection for its previous namespace again. That fails if the namespace has reached its
		// connection limit meanwhile. The error can be ignored, because the next command repeats the check.
		c.claimSlot()
	}
	return errText
}

// acquireLasting reserves n bytes that a client may hold indefinitely, for example in a blocked command. It returns
// false if the bytes do not fit. They must fit into s.budget, the general memory limit. They must also fit into the
// user's share of s.lasting, the limit for long-held memory.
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

// withShare extends an error reply with a note that says how much of a memory limit the user may take. The reply must
// have the form "cause: remedy", and the note goes after the cause.
func withShare(err error, room *budget.Shared, owner string) error {
	return redislimit.Of(err).Wrap(errors.New(strings.Replace(err.Error(), ": ", room.Explain(owner, "bytes")+": ", 1)))
}
