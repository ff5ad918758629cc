package pd

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// accessFeed adds the access policy to the route updates that are streamed to one router.
type accessFeed struct {
	router  callingRouter
	trusted bool // true if the router may receive password hashes
	sent    *access.Policy
	// sentSyncs has only the fields Durability and MajoritySync.
	sentSyncs *pdpb.AccessPolicy
}

// complete adds the access policy to a route update, and returns what to send, or nil. It fails for a router that is
// too old for the cluster.
func (f *accessFeed) complete(t *term, update *pdpb.RouteUpdate) (*pdpb.RouteUpdate, error) {
	policy := t.policy.Load()
	if err := f.router.admit(t, policy); err != nil {
		return nil, err
	}
	if !f.router.checksUsers {
		return update, nil
	}
	if update == nil {
		update = &pdpb.RouteUpdate{Cluster: uint64(t.cluster.ID), AccessOnly: true}
	}
	if !f.trusted && len(policy.Record().Users) > 0 {
		f.router.noteUntrusted(t, policy)
	} else if policy != f.sent {
		t.withView(func(v *cluster.View) { v.NoteServedRouter(f.router.id) })
	}
	syncs := &pdpb.AccessPolicy{}
	t.withView(func(v *cluster.View) {
		syncs.Durability, syncs.MajoritySync = v.Durability().Certain(), v.MajorityForRouters(time.Now())
	})
	if policy != f.sent || !proto.Equal(syncs, f.sentSyncs) {
		f.sent, f.sentSyncs = policy, syncs
		update.Access = policy.Record()
		if !f.trusted {
			// This router is not trusted with password hashes, so remove the users from its copy of the policy. If
			// authentication is enabled, the router will then refuse all requests.
			update.Access = withoutUsers(update.Access)
		}
		update.Access = proto.CloneOf(update.Access)
		update.Access.StoresKeyspaceEvents = true        // routers of 1.0.0-rc.4 read it
		update.Access.ShardsLevel = uint32(level.Oldest) // no shard serves below it (L22)
		update.Access.Durability, update.Access.MajoritySync = syncs.Durability, syncs.MajoritySync
	}
	return update, nil
}

// withoutUsers returns the policy for a process that may not read password hashes.
func withoutUsers(p *pdpb.AccessPolicy) *pdpb.AccessPolicy {
	return &pdpb.AccessPolicy{
		Revision: p.Revision, Nonces: p.Nonces, Enabled: p.Enabled, Quota: p.Quota, KeyspaceEvents: p.KeyspaceEvents,
		Namespaces: p.Namespaces, Keyspaces: p.Keyspaces, UsersWithheld: len(p.Users) > 0,
	}
}
