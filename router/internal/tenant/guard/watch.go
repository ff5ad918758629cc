package guard

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Reading repeats the permission check for a long-running read of a span, such as a watch. It is not safe for
// concurrent use.
type Reading struct {
	caller  *Caller
	action  string
	span    Span
	allowed *view // the view under which the read was last authorized
}

// Reading returns the permission check for a long-running read, such as a watch.
func (c *Caller) Reading(action string, s Span) Reading {
	return Reading{caller: c, action: action, span: s}
}

// Authorize checks that the caller may still read the span. While the policy and the validity of the credentials are
// unchanged, it only compares a pointer.
func (r *Reading) Authorize() *kvpb.ErrorDetail {
	k := r.caller.begin(r.action)
	if k.view == r.allowed {
		return nil
	}
	if d := k.span(access.Read, r.span); d != nil {
		return d
	}
	r.allowed = k.view
	return nil
}

// NamespaceMAC returns a MAC for the namespace to which the caller is limited, or nil if the caller is not limited to
// a namespace. The MAC's key is the same on all routers, and differs from the key of any earlier namespace with the
// same name. Authorize must have succeeded before.
func (r *Reading) NamespaceMAC() hash.Hash {
	v := r.allowed
	if v.user == nil || v.namespace == nil {
		return nil
	}
	return hmac.New(sha256.New, binary.BigEndian.AppendUint64(slices.Clone(v.state.policy.Record().WatchKey), v.namespace.Id))
}
