package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// maxConfirmations is the maximum number of times that `namespace rm` asks the placement driver whether all
	// routers know of the removal. Each time, the driver waits up to a second for the routers to confirm.
	maxConfirmations = 5
	// `namespace rm` deletes the namespace's keys in repeated passes (sweeps), until none is left. maxSweeps limits
	// the passes. Without a limit the command might never end, because a client of the root namespace can keep
	// writing keys with the namespace's prefix.
	maxSweeps = 5
)

// namespaceRemoval is one run of `namespace rm`. The run may be interrupted after any step, and a later run repeats
// all steps:
//
//  1. The namespace is marked as being removed, and its users and tokens are removed. Routers then stop serving it.
//  2. The keys are deleted, until a pass finds none.
//  3. The namespace is removed from the access policy, if every router has confirmed step 1.
//
// The name stays reserved until step 3, so that a new namespace of that name cannot inherit old keys.
type namespaceRemoval struct {
	env       *env
	cmd       *cobra.Command
	namespace *pdpb.Namespace
	marked    bool         // the namespace has been marked as being removed
	keys      atomic.Int64 // the number of keys deleted so far
}

type removedNamespaceView struct {
	Namespace string `json:"namespace"`
	Keys      int64  `json:"keys"`
}

func newNamespaceRemove(e *env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a namespace with its keys, users and tokens", Args: cobra.ExactArgs(1),
		Long: `Remove a namespace with its keys, users and tokens, after a confirmation. If the
command ends early, the namespace stays closed to clients: run it again.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			status, err := e.NamespaceStatus(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if !yes && !status.Namespace.Removing {
				if err := confirmRisk(cmd, describeRemoval(e.recount(cmd, status)), args[0]); err != nil {
					return err
				}
			}
			removal := &namespaceRemoval{env: e, cmd: cmd, namespace: status.Namespace}
			err = removal.run(cmd.Context())
			return exit.AfterEffect(err, removal.marked)
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func describeRemoval(v namespaceView) string {
	keys := "all its keys"
	if v.Size != nil {
		keys = v.Size.String()
	}
	text := fmt.Sprintf("This removes namespace %s with %s, %s and %s, and cannot be undone.",
		v.Name, keys, plural.Of(v.Users, "user"), plural.Of(v.Tokens, "token"))
	if rate := v.Reads + v.Writes; rate > 0 {
		text += fmt.Sprintf(" IT IS IN USE: %s requests/s.", fineRate(rate))
	}
	return text
}

func (r *namespaceRemoval) run(ctx context.Context) error {
	name := r.namespace.Name
	unconfirmed, err := r.mark(ctx)
	if err != nil {
		return err
	}
	if err := r.deleteKeys(ctx); err != nil {
		return fmt.Errorf("namespace %s is closed and may still have keys; run the command again: %w", name, err)
	}
	if len(unconfirmed) > 0 {
		return exit.Incomplete(fmt.Errorf("the keys of namespace %s are deleted, but %s: run the command again when miructl cluster health names no such router",
			name, strings.Join(viewEach(unconfirmed, func(u *pdpb.UnconfirmedRouter) string {
				return fmt.Sprintf("router %s may still serve it (%s)", u.Addr, u.Why)
			}), ", and ")))
	}
	_, err = r.change(ctx, func(p *pdpb.AccessPolicy) error {
		remove(&p.Namespaces, func(n *pdpb.Namespace) bool { return n.Id == r.namespace.Id })
		return nil
	})
	if err != nil {
		return err
	}
	return r.env.show(r.cmd, removedNamespaceView{name, r.keys.Load()}, func(out io.Writer) {
		fmt.Fprintf(out, "removed namespace %s and %s\n", name, plural.Of(r.keys.Load(), "key"))
	})
}

// mark marks the namespace as being removed, and removes its users and tokens. It returns the routers that have
// not confirmed that change.
func (r *namespaceRemoval) mark(ctx context.Context) (unconfirmed []*pdpb.UnconfirmedRouter, err error) {
	name := r.namespace.Name
	for range maxConfirmations {
		unconfirmed, err = r.change(ctx, func(p *pdpb.AccessPolicy) error {
			n := access.Find(p.Namespaces, name)
			if n.GetId() != r.namespace.Id {
				return exit.Negative(fmt.Errorf("another administrator has removed namespace %s meanwhile", name))
			}
			n.Removing, r.namespace = true, n
			remove(&p.Users, func(u *pdpb.User) bool { return u.Namespace == name })
			for _, u := range p.Users {
				remove(&u.Tokens, func(s *pdpb.Secret) bool { return s.Namespace == name })
			}
			return nil
		})
		r.marked = r.marked || err == nil
		if err != nil || len(unconfirmed) == 0 {
			break
		}
	}
	return unconfirmed, err
}

func (r *namespaceRemoval) deleteKeys(ctx context.Context) error {
	layout := access.NamespaceOf(r.namespace)
	prefix := layout.Prefix()
	return r.env.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		defer draw(r.cmd.ErrOrStderr(), -1, r.keys.Load, inKeys...)()
		// This deletes a second copy, and makes the router open its gates (G8).
		if r.usesOtherPrefix(ctx, kv) {
			if _, err := kv.DeletePrefix(ctx, layout.OtherLayout().Prefix(), nil); err != nil {
				return err
			}
		}
		for range maxSweeps {
			before := r.keys.Load()
			deleted, err := kv.DeletePrefix(ctx, prefix, func(n uint64) { r.keys.Store(before + int64(n)) })
			if err != nil || deleted == 0 {
				return err
			}
		}
		return errors.New("a client keeps writing them: find it with miructl top")
	})
}

// usesOtherPrefix ignores a failure to read the gate that a restore may have left (B22), because no key is behind it.
func (r *namespaceRemoval) usesOtherPrefix(ctx context.Context, kv *client.Client) bool {
	n := r.namespace
	if n.Spreading != nil || n.SpreadAtMs != 0 || n.Restoring != 0 {
		return true
	}
	found, _ := kv.SetGate(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: access.NamespaceOf(n).OtherLayout().Prefix()}})
	return found.GetGate().GetKind() != kvpb.GateKind_GATE_KIND_OPEN
}

func (r *namespaceRemoval) change(ctx context.Context, edit func(*pdpb.AccessPolicy) error) (unconfirmed []*pdpb.UnconfirmedRouter, err error) {
	err = r.env.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		changed, err := r.env.ChangeAccess(ctx, pd, edit)
		unconfirmed = changed.GetUnconfirmed()
		return err
	})
	return unconfirmed, err
}
