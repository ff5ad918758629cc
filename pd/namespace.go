package pd

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ListNamespaces implements pdpb.AccessServer. It returns the status of each namespace that the caller may see.
func (a *accessService) ListNamespaces(ctx context.Context, _ *pdpb.ListNamespacesRequest) (*pdpb.ListNamespacesResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	policy, p := t.policy.Load(), principalOf(ctx)
	unlimited := !policy.Enabled() || p.user == nil
	resp := &pdpb.ListNamespacesResponse{Revision: policy.Record().GetRevision()}
	var all []*pdpb.NamespaceStatus
	t.withView(func(v *cluster.View) {
		all = v.Namespaces(time.Now())
		for _, n := range all {
			n.ReplacedUntil = t.replacedUntil[n.Namespace.Id]
		}
		resp.Obstacle = v.KeyspaceObstacle(func(key []byte) bool { return unlimited || p.user.Key(access.Read, key) })
	})
	if unlimited || p.user.Monitors() {
		resp.RootKeyspaceEvents = policy.Record().KeyspaceEvents
	}
	for _, n := range all {
		if !unlimited && !p.user.Monitors() {
			n.Usage.FullKeyClients = nil
		}
		if unlimited || p.user.Monitors() || p.user.Namespace().GetId() == n.Namespace.Id {
			users, tokens := access.Members(policy.Record(), n.Namespace.Name)
			n.Users, n.Tokens = uint32(len(users)), uint32(len(tokens))
			resp.Namespaces = append(resp.Namespaces, n)
		}
	}
	return resp, nil
}

// replacedUntil updates [term.replacedUntil] for a new policy. A replacement leaves no trace in the policy, so a new
// leader must assume one just before its term.
func replacedUntil(before map[uint64]uint64, record *pdpb.AccessPolicy) map[uint64]uint64 {
	after := map[uint64]uint64{}
	for _, n := range record.GetNamespaces() {
		revision, known := before[n.Id]
		if !known || n.Restoring != 0 {
			revision = record.Revision
		}
		after[n.Id] = revision
	}
	return after
}

// checkNamespaces returns an error if a new access policy changes the namespaces in a way that is not allowed.
func (t *term) checkNamespaces(next, stored *pdpb.AccessPolicy) error {
	var obstacle string
	t.withView(func(v *cluster.View) { obstacle = v.KeyspaceObstacle(func([]byte) bool { return true }) })
	if obstacle != "" && len(next.Namespaces) > 0 {
		return errors.New(obstacle)
	}
	return access.ValidateChange(next, stored)
}

// watchKeyFor returns the WatchKey to put into a new version of the access policy. A client in a namespace gets
// tokens for resuming its watches, and routers sign these tokens with the WatchKey. The key is generated along with
// the first namespace, and never changes.
func watchKeyFor(next, stored *pdpb.AccessPolicy) []byte {
	if len(stored.WatchKey) > 0 || len(next.Namespaces) == 0 {
		return stored.WatchKey
	}
	return []byte(rand.Text())
}

// reserveNewKeyspaces enables numbered databases and namespaces in a new cluster, by reserving their key prefixes. It
// runs before the first shards exist, so no client can have used these prefixes.
func (c *coordinator) reserveNewKeyspaces(ctx context.Context) error {
	return c.storeKeyspaceState(ctx, pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED)
}

// reserveDueKeyspaces takes the next step towards enabling numbered databases and namespaces in an existing cluster.
// First a router checks that no existing key begins with the prefixes that these features need. Then the driver
// reserves the prefixes.
func (c *coordinator) reserveDueKeyspaces(ctx context.Context) error {
	var due pdpb.KeyspaceState
	c.withView(func(v *cluster.View) { due = v.DueKeyspaceState() })
	return c.storeKeyspaceState(ctx, due)
}

// Numbered databases and namespaces need reserved key prefixes. storeKeyspaceState saves the progress of that
// reservation, as a field of the access policy.
//
// It leaves the policy's revision unchanged. A new revision would make an administrator's concurrent edit fail
// needlessly, since such edits never change this field.
func (c *coordinator) storeKeyspaceState(ctx context.Context, state pdpb.KeyspaceState) error {
	if state == c.policy.Load().Record().Keyspaces {
		return nil
	}
	release, err := c.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	next := proto.CloneOf(c.policy.Load().Record())
	next.Keyspaces = state
	return c.writeAccess(next)
}
