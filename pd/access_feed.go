package pd

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var errOldRouter = status.Error(codes.FailedPrecondition, "this cluster has users, and this router is too old to check them: upgrade it")

var errRouterWithoutPruning = status.Errorf(codes.FailedPrecondition,
	"this router is too old to run scripts on sorted sets that are being pruned: install a release whose --version shows feature level %d or higher",
	level.Pruning)

// accessFeed adds the access policy to the route updates that are streamed to one watcher, such as a router.
type accessFeed struct {
	wanted  bool // wanted is true if the router has asked to receive the access policy along with its routes.
	trusted bool // true if the router may receive password hashes
	// knowsNamespaces is true if the router's release supports databases and namespaces.
	knowsNamespaces bool
	newest          level.Level // the newest that the router supports
	sent            *access.Policy
	sentAt          level.Level // the cluster's feature level when the policy was last sent
	sentShardsAt    level.Level
	sentDurability  *metapb.Durability
}

// complete adds the access policy to a route update, and returns what to send, or nil. It fails for a router that is
// too old to enforce the policy. Such a router would serve without authentication, or let a namespace's users reach
// keys outside their namespace.
func (f *accessFeed) complete(t *term, update *pdpb.RouteUpdate) (*pdpb.RouteUpdate, error) {
	policy := t.policy.Load()
	switch {
	case policy.Enabled() && !f.wanted:
		return nil, errOldRouter
	case policy.HasKeyspaces() && !f.knowsNamespaces:
		return nil, errRouterWithoutNamespaces
	case !f.wanted:
		return update, nil
	case update == nil:
		update = &pdpb.RouteUpdate{Cluster: uint64(t.cluster.ID), AccessOnly: true}
	}
	var at, shardsAt level.Level
	var durability *metapb.Durability
	t.withView(func(v *cluster.View) { at, shardsAt, durability = v.Level(), v.ShardsLevel(), v.Durability().Certain() })
	if at >= level.Pruning && f.newest < level.Pruning { // C37
		return nil, errRouterWithoutPruning
	}
	if policy != f.sent || at != f.sentAt || shardsAt != f.sentShardsAt || !proto.Equal(durability, f.sentDurability) {
		f.sent, f.sentAt, f.sentShardsAt, f.sentDurability = policy, at, shardsAt, durability
		update.Access = policy.Record()
		if !f.trusted {
			// This router is not trusted with password hashes, so remove the users from its copy of the policy. If
			// authentication is enabled, the router will then refuse all requests.
			update.Access = withoutUsers(update.Access)
		}
		update.Access = proto.CloneOf(update.Access)
		update.Access.StoresKeyspaceEvents = at >= level.Settings
		update.Access.ShardsLevel = uint32(shardsAt)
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
