package job

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// maxOvertakes bounds how often a gate is tried again because that of another namespace has a later epoch (G3).
const maxOvertakes = 10

var (
	errSuperseded = errors.New("another command has taken over, changed or removed the namespace: see miructl namespace ls")
	errLostWrites = errors.New("a shard was recovered meanwhile, and may have lost writes")
)

// gates is the part of a client with which a [replacement] closes and empties a prefix.
type gates interface {
	SetGate(context.Context, *kvpb.SetGateRequest) (*kvpb.SetGateResponse, error)
	DeleteGated(ctx context.Context, gate *kvpb.Gate, from []byte, progress func(deleted uint64)) (uint64, error)
}

// replacement exchanges all keys of a namespace (B22):
//
//  1. It marks the namespace in the access policy, and stores the new layout. Routers then refuse its clients, and
//     backups record that its keys are incomplete.
//  2. It sets gates, which also stop delayed writes, routers that are cut off, and earlier runs.
//  3. It deletes the keys, and raises the versions (B23).
//  4. It loads the new keys under a new epoch, so that no delayed deletion takes them.
//  5. It opens the gate once the keys are synced, and removes the mark.
//
// The result does not depend on what the prefixes held, so a run that is killed is simply repeated.
type replacement struct {
	cluster  *admin.Cluster
	terminal admin.Terminal
	gates    gates
	retries  bulk.Options
	to       keyspace.Namespace
	// floor is the version above which the new keys begin.
	floor uint64
	// record is the namespace as the user has confirmed it, and later as this run has stored it. Epochs derive from its
	// mark, so a superseded run never overtakes its successor.
	record *pdpb.Namespace

	marked  bool // the policy may have this run's mark
	epochs  uint32
	deleted atomic.Int64
}

// gatedPrefix is a prefix with the last gate that a [replacement] has given it.
type gatedPrefix struct {
	gate *kvpb.Gate
	// first is the answer to the first gate.
	first *kvpb.SetGateResponse
}

func (r *replacement) run(ctx context.Context, load func(ctx context.Context, epoch uint64) error) error {
	target := r.prefixOf(r.to, kvpb.GateKind_GATE_KIND_LOADING)
	prefixes := []*gatedPrefix{target}
	// An unfinished run may have changed the layout too. The other prefix goes first, because its versions are the
	// target's floor. It stays closed, or a client with full keys would go on writing there.
	if r.to.Spread != r.record.Spread || r.record.Restoring != 0 {
		prefixes = []*gatedPrefix{r.prefixOf(r.to.OtherLayout(), kvpb.GateKind_GATE_KIND_MOVED), target}
	}
	if err := r.mark(ctx); err != nil {
		return err
	}
	for _, p := range prefixes {
		if err := r.fence(ctx, p); err != nil {
			return err
		}
	}
	if err := r.empty(ctx, prefixes); err != nil {
		return err
	}
	if err := load(ctx, target.gate.Epoch); err != nil {
		return err
	}
	// A loss must show before the gate opens, because a router that is cut off then serves the keys.
	if err := r.fence(ctx, target); err != nil {
		return err
	}
	target.gate.Kind = kvpb.GateKind_GATE_KIND_OPEN
	if err := r.fence(ctx, target); err != nil {
		return err
	}
	return r.change(ctx, "may still refuse the namespace's clients", func(n *pdpb.Namespace, _ uint64) { n.Restoring = 0 })
}

func (r *replacement) prefixOf(layout keyspace.Namespace, kind kvpb.GateKind) *gatedPrefix {
	return &gatedPrefix{gate: &kvpb.Gate{Prefix: layout.Prefix(), Kind: kind, NamespaceId: r.record.Id}}
}

func (r *replacement) mark(ctx context.Context) error {
	err := r.change(ctx, "may let clients read the namespace while it is incomplete", func(n *pdpb.Namespace, revision uint64) {
		n.Restoring = revision
		if n.Spread != r.to.Spread {
			n.OrderedPipelines = ordersPipelines(n)
			n.Spread, n.SpreadAtMs = r.to.Spread, 0
		}
	})
	r.marked = r.marked || err == nil || ctx.Err() != nil || exit.CodeOf(ctx, err) == exit.CodeUnknown
	return err
}

// change edits the namespace by a compare-and-swap of the policy, which then has the given revision.
func (r *replacement) change(ctx context.Context, ifUnconfirmed string, edit func(n *pdpb.Namespace, revision uint64)) error {
	return r.cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		var n *pdpb.Namespace
		changed, err := r.cluster.ChangeAccess(ctx, pd, func(p *pdpb.AccessPolicy) error {
			n = access.Find(p.Namespaces, r.to.Name)
			if n.GetId() != r.record.Id || n.Removing || n.Spread != r.record.Spread || n.Restoring != r.record.Restoring {
				return exit.Negative(errSuperseded)
			}
			edit(n, p.Revision+1)
			return nil
		})
		if err != nil {
			return err
		}
		r.record = n
		for _, router := range changed.Unconfirmed {
			r.terminal.Warnf("router %s %s: %s; see miructl cluster health", router.Addr, ifUnconfirmed, router.Why)
		}
		return nil
	})
}

// fence sets the prefix's gate with a new epoch. When it returns, this run's writes to the prefix are synced.
func (r *replacement) fence(ctx context.Context, p *gatedPrefix) error {
	for range maxOvertakes {
		r.epochs++
		p.gate.Epoch = command.GateEpoch(r.record.Restoring, r.epochs)
		set, err := bulk.Retry(ctx, r.retries, new(bulk.Progress), func() (*kvpb.SetGateResponse, error) {
			return r.gates.SetGate(ctx, &kvpb.SetGateRequest{Gate: p.gate, VersionFloor: r.floor, Durable: true})
		})
		if err != nil {
			return fmt.Errorf("set the gate of %s: %w", p.gate.Prefix, err)
		}
		if p.first == nil {
			p.first = set
		}
		if set.Losses != p.first.Losses {
			return errLostWrites
		}
		r.floor = max(r.floor, set.Version)
		if set.Accepted {
			return nil
		}
		if err := r.mark(ctx); err != nil {
			return err
		}
	}
	return fmt.Errorf("the shards keep refusing the gate of %s: wait until no other namespace is being spread or restored", p.gate.Prefix)
}

func (r *replacement) empty(ctx context.Context, prefixes []*gatedPrefix) error {
	defer r.terminal.ShowKeys("deleting", -1, r.deleted.Load)()
	for _, p := range prefixes {
		_, err := bulk.Retry(ctx, r.retries, new(bulk.Progress), func() (uint64, error) {
			before := r.deleted.Load()
			return r.gates.DeleteGated(ctx, p.gate, nil, func(n uint64) { r.deleted.Store(before + int64(n)) })
		})
		if err != nil {
			return fmt.Errorf("delete the keys of %s: %w", p.gate.Prefix, err)
		}
		if err := r.fence(ctx, p); err != nil {
			return err
		}
	}
	return nil
}
