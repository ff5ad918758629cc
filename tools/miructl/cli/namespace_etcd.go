package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// etcdView is what `namespace show` adds for an etcd.
type etcdView struct {
	Revision int64 `json:"revision"`
	// Floor is the revision of the latest compaction, or -1.
	Floor     int64  `json:"compacted_revision"`
	HistoryMs uint64 `json:"history_ms"`
	Jumps     uint64 `json:"jumps"`
}

func (v *etcdView) String() string {
	text := fmt.Sprintf("revision %d, history of %v from revision %d", v.Revision, time.Duration(v.HistoryMs)*time.Millisecond, max(1, v.Floor))
	if v.Jumps > 0 {
		text += ", " + plural.Of(v.Jumps, "jump") + " after a restore or recovery"
	}
	return text
}

func (e *env) readEtcd(ctx context.Context, name string) (view *etcdView, err error) {
	err = e.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		record, found, err := kv.Get(ctx, etcd.Prefix(keyspace.EtcdPrefix(name)).Head())
		if err != nil {
			return err
		}
		if !found {
			return fmt.Errorf("its records are missing: run miructl backup restore --namespace %s --replace, or remove the namespace", name)
		}
		head, err := etcd.DecodeHead(record.Value)
		if err == nil {
			view = &etcdView{head.Revision, head.Floor, head.HistoryMs, head.Jumps}
		}
		return err
	})
	return view, err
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
