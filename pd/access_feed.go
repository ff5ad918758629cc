package pd

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// accessFeed adds the access policy to the route updates that are streamed to one router.
type accessFeed struct {
	router         callingRouter
	trusted        bool // true if the router may receive password hashes
	sent           *access.Policy
	sentDurability *metapb.Durability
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
	var durability *metapb.Durability
	t.withView(func(v *cluster.View) { durability = v.Durability().Certain() })
	if policy != f.sent || !proto.Equal(durability, f.sentDurability) {
		f.sent, f.sentDurability = policy, durability
		update.Access = policy.Record()
		if !f.trusted {
			// This router is not trusted with password hashes, so remove the users from its copy of the policy. If
			// authentication is enabled, the router will then refuse all requests.
			update.Access = withoutUsers(update.Access)
		}
		update.Access = proto.CloneOf(update.Access)
		update.Access.StoresKeyspaceEvents = true        // routers of 1.0.0-rc.4 read it
		update.Access.ShardsLevel = uint32(level.Oldest) // no shard serves below it (L22)
		update.Access.Durability = durability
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
