package console

import (
	"bytes"
	"errors"
	"slices"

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
	// MayReadAll is true if the caller may read every key. Otherwise the field Readable lists keys and prefixes that
	// the caller may read.
	MayReadAll bool       `json:"may_read_all"`
	Readable   []readable `json:"readable,omitempty"`
}

// readable is a key prefix that the caller may read. If the field Exact is set, it is a single key.
type readable struct {
	Prefix []byte `json:"prefix"`
	Exact  bool   `json:"exact"`
}

// maxReadable limits the length of sessionView.Readable.
const maxReadable = 100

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
	view.Readable, view.MayReadAll = readableOf(call.caller)
	switch {
	case !c.config.Actions:
		view.NoActions = actionsOff
	case !call.standing.Administers:
		view.NoActions = "changes to the cluster need the role " + access.RoleAdmin
	}
	return call.reply(view)
}

func readableOf(caller *guard.Caller) (some []readable, all bool) {
	grants, all := caller.ReadGrants()
	for _, g := range grants {
		some = append(some, readable{g.Prefix, g.Exact})
	}
	slices.SortFunc(some, func(a, b readable) int { return bytes.Compare(a.Prefix, b.Prefix) })
	some = slices.CompactFunc(some, func(a, b readable) bool { return a.Exact == b.Exact && bytes.Equal(a.Prefix, b.Prefix) })
	return some[:min(len(some), maxReadable)], all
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
