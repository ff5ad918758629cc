package guard

import (
	"context"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
)

// selection is the namespace and database that a gRPC or HTTP client has asked to use. They determine a prefix, which
// the router adds to the client's keys.
//
// Selecting a namespace grants no permissions in it. Permissions are checked on the full keys, including the prefix.
//
// The prefix must not change during a request or watch. If a new access policy would change it, the request or watch
// fails.
type selection struct {
	// Selection.Confirmed, the key prefix that the client expects, is updated after creation. Caller.mu guards that
	// field.
	plainkeys.Selection
	// "invalid" is the error from parsing the namespace and database that the client has asked for. It is nil if they
	// are well-formed.
	invalid error
}

// Select sets the namespace and database that the client has chosen in its gRPC metadata or URL parameters. Call it
// before handling the client's first request.
//
// The client may also send the key prefix that it expects, which is passed as "confirmed". If the actual prefix
// differs, the client's calls are refused.
func (c *Caller) Select(namespace, database, confirmed []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	parsed, err := plainkeys.Parse(namespace, database, confirmed)
	c.selection = &selection{parsed, err}
	c.view.Store(nil)
}

// SelectFullKeys takes the values of plainkeys.KeysHeader. Call it after any Select, and before the client's first request.
func (c *Caller) SelectFullKeys(values []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fullKeys = true
	if err := plainkeys.CheckFullKeys(values, c.selection != nil); err != nil {
		c.selection = &selection{invalid: err}
		c.view.Store(nil)
	}
}

// SelectOwn returns the context for one gRPC or HTTP request. If the credentials belong to a namespace, and the client has
// neither selected anything nor asked for full keys, the context's caller has selected database 0 of that namespace. The
// keys of the request play no part, because an application may take them from its users.
func SelectOwn(ctx context.Context) context.Context {
	if own := From(ctx).inOwnNamespace(); own != nil {
		return With(ctx, own)
	}
	return ctx
}

func (c *Caller) inOwnNamespace() *Caller {
	if c.selection != nil || !c.maySelect() || c.wantsFullKeys() {
		return nil
	}
	// A stream keeps the selection once it has used it. So it is refused if its user leaves the namespace, and does not
	// continue in the root.
	if own := c.own.Load(); own != nil {
		return own
	}
	v := c.current()
	if v.user == nil || v.namespace == nil || v.err != nil {
		return nil
	}
	c.own.CompareAndSwap(nil, c.withOwnSelected(v))
	return c.own.Load()
}

func (c *Caller) wantsFullKeys() bool { return c.fullKeys || c.derivesKeys }

func (c *Caller) withOwnSelected(v *view) *Caller {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := &Caller{
		guard: c.guard, protocol: c.protocol, remote: c.remote, credentials: c.credentials, certificate: c.certificate, verified: c.verified,
		connection: c.connection, selection: &selection{},
	}
	own.view.Store(own.selection.apply(v))
	return own
}

// Keyspace returns the translation between the client's keys and the stored keys. The result is nil if the client has
// selected no namespace or database. It waits while the namespace switches its layout.
func (c *Caller) Keyspace(ctx context.Context, action string) (*plainkeys.Keyspace, *kvpb.ErrorDetail) {
	if c.selection == nil {
		return nil, nil
	}
	v := c.current()
	if v.isPaused() {
		c.AwaitSwitch(ctx)
		v = c.current()
	}
	if v.err != nil {
		return nil, c.refuseCaller(v, action, "")
	}
	return v.keys, nil
}

// selectedView returns what the client may do in the namespace that it has selected. The lock c.mu must be held.
func (c *Caller) selectedView() *view {
	v := c.resolve()
	if s := c.selection; s != nil && s.Namespace != "" && v.err == nil && c.guard.isBehind(v.state) && v.state.policy.Namespace(s.Namespace) == nil {
		return &view{state: v.state, err: ErrBehind}
	}
	return c.selection.apply(v)
}

// apply takes a client's permissions, and returns a copy that also has the selected namespace and database. If s is
// nil, it returns v unchanged. The lock Caller.mu must be held.
func (s *selection) apply(v *view) *view {
	if s == nil || v.err != nil {
		return v
	}
	namespace, err := s.find(v)
	if err != nil {
		return &view{state: v.state, untilMs: v.untilMs, login: v.login, err: err}
	}
	selected := *v
	// If authentication is off, treat the client as a member of the selected namespace. The namespace's quotas then
	// apply to the client.
	if v.user == nil && namespace != nil {
		selected = *v.in(namespace)
	}
	selected.selected = namespace
	selected.keys = s.keysIn(namespace, v.state.policy)
	s.Confirmed = selected.keys.Confirmation()
	return &selected
}

// find looks up the namespace that the client has asked for, and checks that the client can use it. For the root
// namespace it returns nil.
func (s *selection) find(v *view) (*pdpb.Namespace, error) {
	policy, namespace := v.state.policy, v.namespace
	if namespace == nil && s.Namespace != "" {
		namespace = policy.Namespace(s.Namespace)
	}
	switch {
	case s.invalid != nil:
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "%v", s.invalid)
	case s.Namespace != "" && namespace == nil:
		return nil, kvpb.Errorf(kvpb.Reason_REASON_PERMISSION_DENIED, "namespace %s does not exist, or was removed: see miructl namespace ls", s.Namespace)
	case s.Namespace != "" && namespace.Name != s.Namespace:
		return nil, kvpb.Errorf(kvpb.Reason_REASON_PERMISSION_DENIED,
			"these credentials belong to namespace %s, and cannot use namespace %s", namespace.Name, s.Namespace)
	case s.Database != 0 && !policy.HasKeyspaces():
		return nil, kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED, "this cluster has only database 0: miructl namespace ls names the obstacle")
	}
	keys := s.keysIn(namespace, policy)
	// A namespace that was spread has the same data under its new prefix.
	if namespace.GetSpreadAtMs() != 0 && s.Confirmed == keys.OtherLayout().Confirmation() {
		return namespace, nil
	}
	if now := keys.Confirmation(); s.Confirmed != "" && s.Confirmed != now {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_PERMISSION_DENIED,
			"the client's namespace was created again with another layout, or its user was moved or removed, "+
				"so the prefix of its keys has changed from %.100s to %s: open the client again", s.Confirmed, now)
	}
	return namespace, nil
}

func (s *selection) keysIn(namespace *pdpb.Namespace, policy *access.Policy) *plainkeys.Keyspace {
	return plainkeys.New(access.NamespaceOf(namespace).Database(s.Database), policy.HasKeyspaces())
}

// forgotSelection helps to word a permission error. It reports whether a client of a namespace has asked for full keys,
// and sends a key without any prefix.
func (k check) forgotSelection(key []byte) bool {
	return k.namespace != nil && k.keys == nil && k.caller.wantsFullKeys() && !keyspace.Reserved(key)
}

func (c *Caller) maySelect() bool { return c.protocol.Selects == protocol.ByRequest }

// addsPrefix reports whether the router adds the namespace's prefix to every key of the client.
func (c *Caller) addsPrefix() bool { return c.protocol.Selects == protocol.ByLogin }

func (k check) refuseWithoutSelection(target string) *kvpb.ErrorDetail {
	name := k.namespace.Name
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED,
		"these credentials belong to namespace %s, and the client uses full keys, so %s lies outside it: begin its keys with %s, or name the namespace",
		name, target, access.NamespaceOf(k.namespace).Database(0).Prefix())
	return k.caller.refuse(k.view, causeRights, k.action, target, d)
}
