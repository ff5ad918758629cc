package job

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// maxOvertakes bounds how often a gate is tried again because that of another namespace has a later epoch (G3).
const maxOvertakes = 10

// gates is the part of a client with which a [replacement] closes and empties a prefix.
type gates interface {
	SetGate(context.Context, *kvpb.SetGateRequest) (*kvpb.SetGateResponse, error)
	DeleteGated(ctx context.Context, gate *kvpb.Gate, from []byte, progress func(deleted uint64)) (uint64, error)
	Get(ctx context.Context, key []byte, options ...client.ReadOption) (client.Record, bool, error)
	StandbyWriter(epoch uint64) client.StandbyWriter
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
// If there is a checkClosed, the first two steps are taken for the present layout before it, and again after it.
//
// The result does not depend on what the prefixes held, so a run that is killed is simply repeated. Only an etcd
// remembers its revision (replace_etcd.go).
type replacement struct {
	admin.Claim
	terminal admin.Terminal
	gates    gates
	retries  bulk.Options
	to       keyspace.Namespace
	// floor is the version above which the new keys begin.
	floor uint64
	// checkClosed, unless it is nil, may refuse the replacement once no client can write. The namespace then serves again.
	checkClosed func(context.Context) error
	// mayBeIncomplete keeps the namespace closed after such a refusal, because an earlier run may have deleted keys.
	mayBeIncomplete bool

	// spread is the layout that a mark stores.
	spread bool
	marked bool // the policy may have this run's mark
	// knowsMark is set if the latest mark is confirmed. Otherwise one that looks like a successor's may be this run's.
	knowsMark bool
	deleted   atomic.Int64
	// formerHead has the highest revision of the etcd that is replaced.
	formerHead etcd.Head
}

// gatedPrefix is a prefix with the last gate that a [replacement] has given it.
type gatedPrefix struct {
	gate   *kvpb.Gate
	answer *kvpb.SetGateResponse
	// deleteFrom, unless it is nil, is the lowest key that is deleted.
	deleteFrom []byte
}

// run returns admin.ErrSuperseded if another run has taken over, however this one has noticed. The advice to repeat it
// would delete that run's keys.
func (r *replacement) run(ctx context.Context, load func(ctx context.Context, epoch uint64) error) error {
	err := r.exchangeKeys(ctx, load)
	if err == nil {
		return r.unmark(ctx)
	}
	if r.knowsMark && r.IsSuperseded(ctx) {
		return admin.ErrSuperseded
	}
	return err
}

func (r *replacement) exchangeKeys(ctx context.Context, load func(ctx context.Context, epoch uint64) error) (err error) {
	r.Send = r.gates.SetGate
	r.Holds = func(n *pdpb.Namespace) bool { return n.Spread == r.Record.Spread && n.Restoring == r.Record.Restoring }
	target := prefixOf(r.to, kvpb.GateKind_GATE_KIND_LOADING)
	prefixes := []*gatedPrefix{target}
	// An unfinished run may have changed the layout too. The other prefix goes first, because its versions are the
	// target's floor. It stays closed, or a client with full keys would go on writing there.
	if r.to.Spread != r.Record.Spread || r.Record.Restoring != 0 {
		prefixes = []*gatedPrefix{prefixOf(r.to.OtherLayout(), kvpb.GateKind_GATE_KIND_MOVED), target}
	}
	if err := r.closeAndCheck(ctx); err != nil {
		return err
	}
	r.spread = r.to.Spread
	if err := r.mark(ctx); err != nil {
		return err
	}
	for _, p := range prefixes {
		if err := r.fence(ctx, p); err != nil {
			return err
		}
	}
	if target.deleteFrom, err = r.keepFormerHead(ctx, target); err != nil {
		return err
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
	if r.Record.Etcd {
		if err := r.succeedFormerHead(ctx, target); err != nil {
			return err
		}
	}
	return r.open(ctx, target)
}

// closeAndCheck leaves the layout as it is, so that the namespace can serve again.
func (r *replacement) closeAndCheck(ctx context.Context) error {
	if r.checkClosed == nil {
		return nil
	}
	r.spread = r.Record.Spread
	present := prefixOf(access.NamespaceOf(r.Record), kvpb.GateKind_GATE_KIND_LOADING)
	if err := r.mark(ctx); err != nil {
		return err
	}
	if err := r.fence(ctx, present); err != nil {
		return err
	}
	refusal := r.checkClosed(ctx)
	if refusal == nil || r.mayBeIncomplete {
		return refusal
	}
	return errors.Join(refusal, r.withdraw(ctx, present))
}

func (r *replacement) open(ctx context.Context, target *gatedPrefix) error {
	target.gate.Kind = kvpb.GateKind_GATE_KIND_OPEN
	return r.fence(ctx, target)
}

// withdraw gives the namespace back to its clients. No run may have deleted anything since it last served.
func (r *replacement) withdraw(ctx context.Context, target *gatedPrefix) error {
	if err := r.open(ctx, target); err != nil {
		return err
	}
	return r.unmark(ctx)
}

func prefixOf(layout keyspace.Namespace, kind kvpb.GateKind) *gatedPrefix {
	return &gatedPrefix{gate: &kvpb.Gate{Prefix: layout.Prefix(), Kind: kind}}
}

func (r *replacement) mark(ctx context.Context) error {
	err := r.change(ctx, "may let clients read the namespace while it is incomplete", func(n *pdpb.Namespace, revision uint64) {
		n.Restoring = revision
		if n.Spread != r.spread {
			n.OrderedPipelines = ordersPipelines(n)
			n.Spread, n.SpreadAtMs = r.spread, 0
		}
	})
	r.knowsMark = err == nil
	r.marked = r.marked || err == nil || ctx.Err() != nil || exit.CodeOf(ctx, err) == exit.CodeUnknown
	return err
}

func (r *replacement) unmark(ctx context.Context) error {
	err := r.change(ctx, "may still refuse the namespace's clients", func(n *pdpb.Namespace, _ uint64) { n.Restoring = 0 })
	r.marked = err != nil
	return err
}

func (r *replacement) change(ctx context.Context, ifUnconfirmed string, edit func(n *pdpb.Namespace, revision uint64)) error {
	unconfirmed, err := r.Change(ctx, func(n *pdpb.Namespace, revision uint64) error {
		edit(n, revision)
		return nil
	})
	for _, router := range unconfirmed {
		r.terminal.Warnf("router %s %s: %s; see miructl cluster health", router.Addr, ifUnconfirmed, router.Why)
	}
	return err
}

// fence sets the prefix's gate with a new epoch. When it returns, this run's writes to the prefix are synced.
func (r *replacement) fence(ctx context.Context, p *gatedPrefix) error {
	for range maxOvertakes {
		next := r.NextGate(p.gate.Prefix, p.gate.Kind)
		next.VersionFloor, next.Durable = r.floor, true
		set, err := bulk.Retry(ctx, r.retries, new(bulk.Progress), func() (*kvpb.SetGateResponse, error) { return r.SetGate(ctx, next, p.answer) })
		if !errors.Is(err, admin.ErrOvertaken) {
			p.gate, p.answer = next.Gate, set
			r.floor = max(r.floor, set.GetVersion())
			return err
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
			return r.gates.DeleteGated(ctx, p.gate, p.deleteFrom, func(n uint64) { r.deleted.Store(before + int64(n)) })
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
