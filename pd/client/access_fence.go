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
		if err := checkSuccessor(f.enforced, update.Access); err != nil {
			f.refusal = err.Error()
			return err
		}
	}
	f.cluster, f.enforced, f.refusal = update.Cluster, update.Access, ""
	return nil
}

func (f *accessFence) lastRefusal() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.refusal
}

// checkSuccessor returns an error if the new policy must not replace the policy that the router enforces. A policy
// may turn authentication off only if it was made by editing the enforced policy. A higher revision does not prove
// that: a policy restored from an old backup can be edited until its revision is higher. So the new policy must also
// list the nonce (the random ID) of the last edit that the router saw.
func checkSuccessor(enforced, next *pdpb.AccessPolicy) error {
	switch {
	case !enforced.GetEnabled():
		return nil
	case next == nil:
		return errNoUsers
	case next.Revision < enforced.Revision:
		return fmt.Errorf("the placement driver has revision %d of the users, and the router revision %d", next.Revision, enforced.Revision)
	case next.Enabled:
		return nil
	case next.Revision == enforced.Revision, len(enforced.Nonces) > 0 && !slices.Contains(next.Nonces, enforced.Nonces[0]):
		return fmt.Errorf("the placement driver would turn authentication off, but does not know the router's revision %d of the users", enforced.Revision)
	}
	return nil
}
