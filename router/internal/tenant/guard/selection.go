package guard

import (
	"context"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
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

// ownSelection is a client with database 0 of the namespace of its credentials selected.
type ownSelection struct {
	caller *Caller
	// classifier recognizes the requests to which the selection does not apply.
	classifier plainkeys.Classifier
}

// SelectOwn returns the context for one gRPC or HTTP request, given a message that has all its keys. If the credentials
// belong to a namespace, the client has selected nothing, and no key has that namespace's prefix, the context's caller
// has selected database 0 of the namespace. Without a selection the rights would refuse each of these keys.
//
// The choice is made for each request, because a client with full keys may send a stray plain one on the same stream.
func SelectOwn(ctx context.Context, message any) context.Context {
	if own := From(ctx).ownFor(message); own != nil {
		return With(ctx, own)
	}
	return ctx
}

func (c *Caller) ownFor(message any) *Caller {
	if c.selection != nil || !c.maySelect() {
		return nil
	}
	// A stream keeps the selection once it has used it. So it is refused if its user leaves the namespace, and does not
	// continue in the root.
	if own := c.own.Load(); own != nil {
		if own.classifier.HasFullKey(message) {
			return nil
		}
		return own.caller
	}
	v := c.current()
	if v.user == nil || v.namespace == nil || v.err != nil || c.classifier(v).HasFullKey(message) {
		return nil
	}
	c.own.CompareAndSwap(nil, &ownSelection{c.withOwnSelected(v), c.classifier(v)})
	return c.own.Load().caller
}

// classifier needs a view with a namespace. A tool that derives its keys means each prefix that it sends, so an import
// into another namespace is refused, and does not end as oddly named keys in this one.
func (c *Caller) classifier(v *view) plainkeys.Classifier {
	if c.derivesKeys {
		return plainkeys.Classifier{}
	}
	return plainkeys.Classifier{Namespace: v.namespace.Name}
}

func (c *Caller) withOwnSelected(v *view) *Caller {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := &Caller{guard: c.guard, protocol: c.protocol, remote: c.remote, credentials: c.credentials, certificate: c.certificate, selection: &selection{}}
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
		return nil, kvpb.Error(redislimit.Level.Detail(
			"this cluster has only database 0: the others need feature level %d, and miructl namespace ls names any further obstacle", level.Namespaces))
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

// forgotSelection helps to word a permission error. It guesses whether a gRPC or HTTP client has mixed plain and full
// keys in one request (see SelectOwn). The result is true if all of these hold:
//   - The client's user belongs to a namespace.
//   - The client has selected no namespace.
//   - The key is not a full key.
func (k check) forgotSelection(key []byte) bool {
	if k.namespace == nil || k.keys != nil || k.caller.classifier(k.view).IsFull(key) {
		return false
	}
	return k.caller.maySelect()
}

func (c *Caller) maySelect() bool { return c.protocol.Selects == protocol.ByRequest }

// addsPrefix reports whether the router adds the namespace's prefix to every key of the client.
func (c *Caller) addsPrefix() bool { return c.protocol.Selects == protocol.ByLogin }

func (k check) refuseWithoutSelection(target string) *kvpb.ErrorDetail {
	name := k.namespace.Name
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED,
		"these credentials belong to namespace %s, and the request names %s outside it: begin either all its keys with %s or none, or name the namespace",
		name, target, access.NamespaceOf(k.namespace).Database(0).Prefix())
	return k.caller.refuse(k.view, causeRights, k.action, target, d)
}
