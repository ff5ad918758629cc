package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newNamespaceJump(e *env) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "jump {NAME... | --all}", Short: "Raise an etcd's revision above all that it may have lost",
		Long: `Raise an etcd's revision above all that it may have lost, and compact its history.
Keys stay as they are, leases get their whole TTL again, and watchers list again.

Run it only after all machines have returned to snapshots that include their
memory, or that were taken below feature level 16. In all other cases the
revision rises by itself.`,
		RunE: func(cmd *cobra.Command, names []string) error {
			if all == (len(names) > 0) {
				return exit.Misuse(errors.New("give either the names of namespaces or --all"))
			}
			names, err := e.etcdsToJump(cmd.Context(), names)
			if err != nil {
				return err
			}
			var lines []string
			var failures []error
			err = e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				for _, name := range names {
					if got, err := kv.SetEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: name, Jump: true}); err != nil {
						failures = append(failures, fmt.Errorf("namespace %s: %w", name, err))
					} else {
						lines = append(lines, fmt.Sprintf("namespace %s has jumped to revision %d", name, got.Revision))
					}
				}
				return errors.Join(failures...)
			})
			if len(lines) == 0 {
				return err
			}
			view := changedView{Result: strings.Join(lines, "\n")}
			return errors.Join(exit.AfterEffect(err, true), e.show(cmd, view, func(out io.Writer) { fmt.Fprintln(out, view.Result) }))
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "take every etcd that is not being restored or removed")
	return cmd
}

// etcdsToJump checks the names, or returns all etcds that serve if there are none.
func (e *env) etcdsToJump(ctx context.Context, names []string) ([]string, error) {
	listed, err := e.ListNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		switch n := admin.FindNamespace(listed, name).GetNamespace(); {
		case !n.GetEtcd():
			return nil, exit.Negative(fmt.Errorf("the cluster has no etcd in a namespace %q: see miructl namespace ls", name))
		case n.Removing:
			return nil, exit.Negative(admin.BeingRemoved(n))
		case n.Restoring != 0:
			return nil, exit.Negative(admin.BeingRestored(n))
		}
	}
	if len(names) > 0 {
		return names, nil
	}
	for _, status := range listed.Namespaces {
		if n := status.Namespace; access.ServesEtcd(n) {
			names = append(names, n.Name)
		}
	}
	if len(names) == 0 {
		return nil, exit.Negative(errors.New("the cluster has no etcd that serves: see miructl namespace ls"))
	}
	return names, nil
}
