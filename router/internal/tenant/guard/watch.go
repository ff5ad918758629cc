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

// Reading represents a long-running read of a key range, such as a watch. The client can lose its permission during
// the read, so a Reading is used to repeat the permission check. It is not safe for concurrent use.
type Reading struct {
	caller *Caller
	action string
	span   Span
	// "allowed" holds the caller's permissions at the last successful check. No new check is needed until they
	// change.
	allowed *view
}

// Reading returns the permission check for a long-running read, such as a watch.
func (c *Caller) Reading(action string, s Span) Reading {
	return Reading{caller: c, action: action, span: s}
}

// Authorize checks that the caller may still read the range of keys. The check is cheap unless the access policy has
// changed or the credentials have expired.
func (r *Reading) Authorize() *kvpb.ErrorDetail {
	k := r.caller.begin(r.action)
	if k.view == r.allowed {
		return nil
	}
	if d := k.endOfWatch(r.span); d != nil {
		return d
	}
	if d := k.span(access.Read, r.span); d != nil {
		return d
	}
	r.allowed = k.view
	return nil
}

// NamespaceMAC returns the HMAC that signs the resume tokens of watches in the caller's namespace. It returns nil if
// the caller has no namespace, or the cluster is open. Call it only after Authorize has succeeded.
//
// The HMAC's key is the same on all routers. It changes if the namespace is removed and created again.
func (r *Reading) NamespaceMAC() hash.Hash {
	v := r.allowed
	if !v.authenticated() || v.namespace == nil {
		return nil
	}
	return hmac.New(sha256.New, binary.BigEndian.AppendUint64(slices.Clone(v.state.policy.Record().WatchKey), v.namespace.Id))
}
