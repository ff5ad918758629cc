package client

import (
	"fmt"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// accessFence keeps a router that requires authentication from following a placement driver with outdated records
// (R70). Such records may still contain revoked passwords, or no users at all. The fence keeps its state across
// streams and watches.
type accessFence struct {
	mu       sync.Mutex
	cluster  uint64
	enforced *pdpb.AccessPolicy
	// refusal is why the last policy was refused, or empty if it was accepted.
	refusal string
}

// advance accepts the access policy of a route update. An error says why the router must not follow the driver that
// sent the update.
func (f *accessFence) advance(update *pdpb.RouteUpdate) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	// Only policies of the same cluster can be compared. A router can switch to another cluster only before it has
	// routes.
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

// checkSuccessor returns an error if the new policy must not replace the policy that the router enforces. Only a
// policy that derives from the enforced policy may turn authentication off. A higher revision number does not prove
// that, because edits of a restored policy can reach any number. So the new policy must also list the nonce of the
// last change that the router saw.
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
