package spread

import (
	"context"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

const (
	open    = kvpb.GateKind_GATE_KIND_OPEN
	loading = kvpb.GateKind_GATE_KIND_LOADING
	closed  = kvpb.GateKind_GATE_KIND_CLOSED
	moved   = kvpb.GateKind_GATE_KIND_MOVED
)

// attempt is one run's claim. Its first change takes over from any other run, and it lasts while the policy has its ID.
type attempt struct {
	admin.Claim
	routers

	id, namespaceID      uint64
	oldPrefix, newPrefix []byte
	begun                bool
}

func newAttempt(cluster *admin.Cluster, kv *client.Client, n *pdpb.Namespace) *attempt {
	layout := keyspace.Namespace{Name: n.Name}
	a := &attempt{id: max(1, rand.Uint64()), namespaceID: n.Id, oldPrefix: layout.Prefix(), newPrefix: layout.OtherLayout().Prefix()}
	a.current.Store(kv)
	a.Cluster, a.Record = cluster, n
	a.Send = func(ctx context.Context, r *kvpb.SetGateRequest) (*kvpb.SetGateResponse, error) {
		return a.kv().SetGate(ctx, r)
	}
	a.Holds = func(stored *pdpb.Namespace) bool { return !a.begun || stored.Spreading.GetAttempt() == a.id }
	return a
}

// enter sets the stage, under a new revision. A namespace that is spread can only be cleaned.
func (a *attempt) enter(ctx context.Context, stage pdpb.SpreadStage, failedSwitches uint32) error {
	_, err := a.Change(ctx, func(n *pdpb.Namespace, revision uint64) error {
		n.Spreading = &pdpb.Spreading{Stage: stage, Attempt: a.id, Revision: revision, FailedSwitches: failedSwitches}
		if n.Spread {
			n.Spreading.Stage = access.Cleaning
		}
		return nil
	})
	return err
}

func (a *attempt) readGate(ctx context.Context, prefix []byte) (*kvpb.SetGateResponse, error) {
	return a.Send(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: prefix, NamespaceId: a.namespaceID}})
}
