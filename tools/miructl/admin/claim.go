package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

// The errors of a [Claim]. ErrOvertaken can be due to another namespace, and then ends with a mark of a new revision.
var (
	ErrSuperseded = errors.New("another command has taken over, changed or removed the namespace: see miructl namespace ls")
	ErrOvertaken  = errors.New("a shard has seen a gate with a later epoch")
	ErrLostWrites = errors.New("a shard was recovered meanwhile, and may have lost writes")
)

// Claim is one run's right to change a namespace and its gates, as it spreads or replaces the keys. The run marks the
// namespace with a revision of the policy. Epochs derive only from that, so it never overtakes its successor (G3).
type Claim struct {
	Cluster *Cluster
	// Record is the namespace as the run has found it, and later as it has stored it.
	Record *pdpb.Namespace
	// Holds reports whether the stored namespace is still this run's.
	Holds func(stored *pdpb.Namespace) bool
	Send  func(context.Context, *kvpb.SetGateRequest) (*kvpb.SetGateResponse, error)

	epochs uint32
}

// Change edits the namespace by a compare-and-swap of the policy, which then has the given revision.
func (c *Claim) Change(ctx context.Context, edit func(n *pdpb.Namespace, revision uint64) error) (unconfirmed []*pdpb.UnconfirmedRouter, err error) {
	err = c.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		var n *pdpb.Namespace
		changed, err := c.Cluster.ChangeAccess(ctx, pd, func(p *pdpb.AccessPolicy) error {
			n = access.Find(p.Namespaces, c.Record.Name)
			if !c.owns(n) {
				return ErrSuperseded
			}
			return edit(n, p.Revision+1)
		})
		if err == nil {
			c.Record, unconfirmed = n, changed.GetUnconfirmed()
		}
		return err
	})
	return unconfirmed, err
}

// IsSuperseded returns false if it cannot read the namespace.
func (c *Claim) IsSuperseded(ctx context.Context) bool {
	listed, err := c.Cluster.ListNamespaces(ctx)
	return err == nil && !c.owns(FindNamespace(listed, c.Record.Name).GetNamespace())
}

func (c *Claim) owns(n *pdpb.Namespace) bool {
	return n.GetId() == c.Record.Id && !n.Removing && c.Holds(n)
}

// NextGate returns a request for a gate whose epoch is above all that this run has used.
func (c *Claim) NextGate(prefix []byte, kind kvpb.GateKind) *kvpb.SetGateRequest {
	c.epochs++
	n := c.epochs
	if kind == kvpb.GateKind_GATE_KIND_MOVED && c.Record.Spreading != nil {
		n = command.MovedEpoch // Routers set the same gate (G10).
	}
	epoch := command.GateEpoch(cmp.Or(c.Record.Restoring, c.Record.Spreading.GetRevision()), n)
	return &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: prefix, Kind: kind, Epoch: epoch, NamespaceId: c.Record.Id}}
}

// SetGate also fails if a shard was recovered, and so may have lost writes, since an earlier answer for the same prefix, which may be nil (G6).
func (c *Claim) SetGate(ctx context.Context, r *kvpb.SetGateRequest, since *kvpb.SetGateResponse) (*kvpb.SetGateResponse, error) {
	set, err := c.Send(ctx, r)
	switch {
	case err != nil:
		return nil, fmt.Errorf("set the gate of %s: %w", r.Gate.Prefix, err)
	case since != nil && set.Losses != since.Losses:
		return nil, ErrLostWrites
	case !set.Accepted:
		return nil, ErrOvertaken
	}
	return set, nil
}
