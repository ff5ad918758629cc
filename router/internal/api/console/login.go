package console

import (
	"errors"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// sessionView tells the console's web page which features to offer to the user. It grants nothing: the router still
// checks the permissions for each call.
type sessionView struct {
	// HasUsers is true if the cluster requires authentication.
	HasUsers   bool   `json:"has_users"`
	NeedsLogin bool   `json:"needs_login"`
	User       string `json:"user"`
	MayView    bool   `json:"may_view"`
	// NoActions is the reason why the caller may not change the cluster. It is empty if changes are allowed.
	NoActions string `json:"no_actions"`
	// HasKeyspaces is true if the cluster has namespaces, and databases other than 0.
	HasKeyspaces bool `json:"has_keyspaces"`
}

func (c *Console) describeSession(call *call) *kvpb.ErrorDetail {
	view := sessionView{HasUsers: c.config.Guard.Enabled()}
	view.NeedsLogin = view.HasUsers && c.lacksLogin(call)
	if view.NeedsLogin {
		// Return before authenticating, so that merely opening the login page puts no refusal into the audit log.
		return call.reply(view)
	}
	if d := c.authenticate(call); d != nil {
		return d
	}
	view.User = call.standing.User
	view.MayView = call.standing.Monitors
	view.HasKeyspaces = c.config.Guard.HasKeyspaces()
	switch {
	case !c.config.Actions:
		view.NoActions = actionsOff
	case !call.standing.Administers:
		view.NoActions = "changes to the cluster need the role " + access.RoleAdmin
	}
	return call.reply(view)
}

// lacksLogin reports whether the caller must log in first: it has sent no credentials, and may not use the console
// anonymously.
func (c *Console) lacksLogin(call *call) bool {
	if err := call.caller.Err(); err != nil {
		return errors.Is(err, access.ErrNoCredentials)
	}
	return !call.caller.Standing().Identified && c.checkUnidentified(call.r) != ""
}

func (c *Console) login(call *call) *kvpb.ErrorDetail {
	var form struct {
		User   string `json:"user"`
		Secret string `json:"secret"`
	}
	if d := call.decode(&form); d != nil {
		return d
	}
	if policy := c.config.Guard.Policy(); policy != nil && !policy.Enabled() {
		return invalid("this cluster has authentication off, so the console has no login")
	}
	if form.Secret == "" {
		return invalid("give a password or a token")
	}
	credentials := access.Credentials{User: form.User, Secret: form.Secret}
	if d := call.caller.Login(call.action, credentials); d != nil {
		return d
	}
	call.caller.Audit(call.action, &guard.Effect{Always: true})
	c.sessions.end(call.session)
	return call.reply(map[string]string{"token": c.sessions.begin(call.caller.Name(), credentials.Header())})
}

func (c *Console) logout(call *call) *kvpb.ErrorDetail {
	c.sessions.end(call.session)
	return call.reply(struct{}{})
}
