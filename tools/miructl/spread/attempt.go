package spread

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

const (
	open    = kvpb.GateKind_GATE_KIND_OPEN
	loading = kvpb.GateKind_GATE_KIND_LOADING
	closed  = kvpb.GateKind_GATE_KIND_CLOSED
	moved   = kvpb.GateKind_GATE_KIND_MOVED
)

var (
	errSuperseded  = errors.New("another command has taken over, canceled the spreading, or removed the namespace")
	errNotAccepted = errors.New("a shard has seen a gate with a later epoch")
)

// attempt is one run's right to change the namespace's stage and gates. It lasts while the access policy has its ID.
type attempt struct {
	cluster *admin.Cluster
	kv      *client.Client

	id, namespaceID      uint64
	name                 string
	oldPrefix, newPrefix []byte

	// record is the namespace as this run has last stored it. Epochs derive only from it, so a superseded run never
	// overtakes its successor (G3).
	record *pdpb.Namespace
	epochs uint32
}

func newAttempt(cluster *admin.Cluster, kv *client.Client, n *pdpb.Namespace) *attempt {
	layout := keyspace.Namespace{Name: n.Name}
	return &attempt{
		cluster: cluster, kv: kv, id: max(1, rand.Uint64()), namespaceID: n.Id, name: n.Name,
		oldPrefix: layout.Prefix(), newPrefix: layout.OtherLayout().Prefix(),
	}
}

// enter sets the stage, under a new revision. A namespace that is spread can only be cleaned.
func (a *attempt) enter(ctx context.Context, stage pdpb.SpreadStage, failedSwitches uint32) error {
	_, err := a.change(ctx, func(n *pdpb.Namespace, revision uint64) error {
		n.Spreading = &pdpb.Spreading{Stage: stage, Attempt: a.id, Revision: revision, FailedSwitches: failedSwitches}
		if n.Spread {
			n.Spreading.Stage = access.Cleaning
		}
		return nil
	})
	return err
}

// change edits the namespace by a compare-and-swap of the policy, which then has the given revision. The first change
// takes over from any other run.
func (a *attempt) change(ctx context.Context, edit func(n *pdpb.Namespace, revision uint64) error) (unconfirmed []*pdpb.UnconfirmedRouter, err error) {
	err = a.cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		var n *pdpb.Namespace
		changed, err := a.cluster.ChangeAccess(ctx, pd, func(p *pdpb.AccessPolicy) error {
			n = access.Find(p.Namespaces, a.name)
			if n.GetId() != a.namespaceID || n.Removing || a.record != nil && n.Spreading.GetAttempt() != a.id {
				return errSuperseded
			}
			return edit(n, p.Revision+1)
		})
		if err == nil {
			a.record, unconfirmed = n, changed.GetUnconfirmed()
		}
		return err
	})
	return unconfirmed, err
}

// nextGate returns a request for a gate whose epoch is above all that this run has used.
func (a *attempt) nextGate(prefix []byte, kind kvpb.GateKind) *kvpb.SetGateRequest {
	a.epochs++
	n := a.epochs
	if kind == moved {
		n = command.MovedEpoch
	}
	epoch := command.GateEpoch(a.record.Spreading.Revision, n)
	return &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: prefix, Kind: kind, Epoch: epoch, NamespaceId: a.namespaceID}}
}

func (a *attempt) setGate(ctx context.Context, r *kvpb.SetGateRequest) (*kvpb.SetGateResponse, error) {
	set, err := a.kv.SetGate(ctx, r)
	if err == nil && !set.Accepted {
		err = errNotAccepted
	}
	if err != nil {
		return nil, fmt.Errorf("set the gate of %s: %w", r.Gate.Prefix, err)
	}
	return set, nil
}

// readGate may be called by any goroutine.
func (a *attempt) readGate(ctx context.Context, prefix []byte) (*kvpb.SetGateResponse, error) {
	return a.kv.SetGate(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: prefix, NamespaceId: a.namespaceID}})
}
