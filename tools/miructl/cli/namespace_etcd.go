package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// etcdView is the state of a namespace that is an etcd.
type etcdView struct {
	// HeadLost says that the etcd refuses all calls. The other fields are then zero.
	HeadLost bool  `json:"head_lost,omitempty"`
	Revision int64 `json:"revision"`
	// Floor is the revision of the latest compaction, or -1.
	Floor     int64  `json:"compacted_revision"`
	HistoryMs uint64 `json:"history_ms"`
	Jumps     uint64 `json:"jumps"`
	Leases    uint64 `json:"leases"`
	Watches   uint32 `json:"watches"`
}

// viewEtcd returns nil without a state.
func viewEtcd(s *pdpb.EtcdState, watches uint32) *etcdView {
	if s == nil {
		return nil
	}
	return &etcdView{s.HeadLost, s.Revision, s.CompactedRevision, s.HistoryMs, s.Jumps, s.Leases, watches}
}

func (v *etcdView) String() string {
	if v.HeadLost {
		return "the record with its revision is missing or damaged: run miructl backup restore --replace for this namespace, or remove it"
	}
	text := fmt.Sprintf("revision %d, history of %v from revision %d, %s, %s",
		v.Revision, time.Duration(v.HistoryMs)*time.Millisecond, max(1, v.Floor), plural.Of(v.Leases, "lease"), plural.Choose(v.Watches, "watch", "watches"))
	if v.Jumps > 0 {
		text += ", " + plural.Of(v.Jumps, "jump") + " after a restore, recovery or restart"
	}
	return text
}

// prepareEtcd writes the first record of a new etcd, and does nothing for any other namespace. The record comes before the
// namespace, because an etcd without it counts as damaged. A run that ends between the two can be repeated.
func (e *env) prepareEtcd(ctx context.Context, n *pdpb.Namespace, add func(*pdpb.AccessPolicy) error) error {
	if !n.Etcd {
		return nil
	}
	if err := e.TryAccessChange(ctx, add); err != nil {
		return err
	}
	return e.setEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: n.Name, Create: true})
}

func (e *env) setEtcdHistory(cmd *cobra.Command, name string, history time.Duration) error {
	if least, most := etcd.MinHistoryMs*time.Millisecond, etcd.MaxHistoryMs*time.Millisecond; history < least || history > most {
		return exit.Misuse(fmt.Errorf("--etcd-history is %v: give %v to %v", history, least, most))
	}
	status, err := e.NamespaceStatus(cmd.Context(), name)
	switch n := status.GetNamespace(); {
	case err != nil:
		return err
	case !n.Etcd:
		return exit.Negative(fmt.Errorf("namespace %s is no etcd, so it has no history: an etcd comes from miructl namespace create NAME --etcd", name))
	case n.Removing:
		return exit.Negative(admin.BeingRemoved(n))
	case n.Restoring != 0:
		return exit.Negative(admin.BeingRestored(n))
	}
	if err := e.setEtcd(cmd.Context(), &kvpb.SetEtcdRequest{Namespace: name, HistoryMs: uint64(history.Milliseconds())}); err != nil {
		return err
	}
	view := changedView{Result: fmt.Sprintf("namespace %s keeps its revisions for %v", name, history)}
	return e.show(cmd, view, func(out io.Writer) { fmt.Fprintln(out, view.Result) })
}

func (e *env) setEtcd(ctx context.Context, r *kvpb.SetEtcdRequest) error {
	return e.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		_, err := kv.SetEtcd(ctx, r)
		return err
	})
}
