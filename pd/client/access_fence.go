package client

import (
	"fmt"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// accessFence keeps a router from going back to an outdated access policy while authentication is on (R70). An
// outdated policy may contain revoked passwords, or no users at all. accessFence remembers the last accepted policy
// across all connections to placement drivers. It is unrelated to the fences of membership changes.
type accessFence struct {
	mu       sync.Mutex
	cluster  uint64
	enforced *pdpb.AccessPolicy
	// refusal is why the last policy was refused, or empty if it was accepted.
	refusal string
}

// advance checks the access policy in a route update, and remembers it as the policy in force. If the policy is
// outdated, advance returns an error, and the router must not follow the driver that sent it.
func (f *accessFence) advance(update *pdpb.RouteUpdate) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	// Refuse a policy that is older than the enforced policy. Skip this check if the two come from different
	// clusters, whose revisions are not comparable. That case arises only before the router has its first routes.
	if update.Cluster == f.cluster {
		if err := f.checkSuccessor(update.Access); err != nil {
			f.refusal = err.Error()
			return err
		}
		// A new leading driver does not know yet whether all shards sync on a majority, so the last answer stays.
		if update.Access.MajoritySync == nil && f.enforced.GetMajoritySync() {
			update.Access.MajoritySync = new(true)
		}
	}
	f.cluster, f.enforced, f.refusal = update.Cluster, update.Access, ""
	return nil
}

func (f *accessFence) hasPolicy() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.enforced != nil
}

func (f *accessFence) lastRefusal() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.refusal
}

// checkSuccessor fails unless the new policy was made by editing the enforced one. A higher revision does not prove
// that: a policy restored from an old backup can be edited until its revision is higher.
func (f *accessFence) checkSuccessor(next *pdpb.AccessPolicy) error {
	enforced := f.enforced
	switch {
	case !enforced.GetEnabled():
		return nil
	case next.Revision < enforced.Revision:
		return fmt.Errorf("the placement driver has revision %d of the users, and the router revision %d", next.Revision, enforced.Revision)
	case descends(next, enforced):
		return nil
	case next.Revision-enforced.Revision >= MaxNonces && next.Enabled && f.refusal == "":
		// The router has missed more edits than a policy lists, and has seen no sign of another history. A refusal
		// would keep the passwords that those edits have revoked.
		return nil
	}
	return fmt.Errorf("the placement driver's revision %d of the users does not stem from the router's revision %d", next.Revision, enforced.Revision)
}

// descends reports whether a policy lists the nonce (the random ID) of an earlier policy's last edit. The list begins
// with the newest edit.
func descends(later, earlier *pdpb.AccessPolicy) bool {
	edits, listed := later.Revision-earlier.Revision, len(later.Nonces)
	if len(earlier.Nonces) > 0 {
		listed = slices.Index(later.Nonces, earlier.Nonces[0])
	}
	return listed >= 0 && uint64(listed) <= edits && (edits > 0 || later.Enabled == earlier.Enabled)
}
