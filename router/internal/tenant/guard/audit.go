package guard

import "github.com/miruvor/miruvor/internal/security/access"

// Effect is what an administrative command or call has done, as the audit log records it.
type Effect struct {
	Target string
	// Err says why the action has failed, perhaps after a part of its work.
	Err error
	// Always asks for a line even while authentication is off. It is for actions on other clients. Without it, anonymous
	// clients cannot fill the log.
	Always bool
}

// Audit records an effect under the name of its command or call. A nil effect gets no line.
//
// Commands and calls do not call it themselves. Their rows do that for them: see the field audit of resp's commands, and
// calls.Row.
func (c *Caller) Audit(action string, e *Effect) {
	if e == nil || c.guard == nil {
		return
	}
	event := access.Event{Action: action, Target: e.Target, Outcome: access.Done}
	if e.Err != nil {
		event.Outcome, event.Cause = access.Failed, e.Err.Error()
	}
	if v := c.current(); e.Always || v.login.User != "" {
		c.record(v, event)
	}
}

func (c *Caller) record(v *view, e access.Event) {
	e.User, e.TokenName = v.login.User, v.login.TokenName
	e.Listener = c.protocol.Name
	e.Remote = c.remote.String()
	c.guard.audit.Record(e)
}
