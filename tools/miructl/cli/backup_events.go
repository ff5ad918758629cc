package cli

import (
	"context"
	"errors"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// restoreRootEvents gives the root the notify-keyspace-events of the backup, unless the cluster has its own.
// Those of a namespace come with its record, and --users merges both.
func (r *restoreRun) restoreRootEvents(ctx context.Context) {
	text, held := r.attached[backup.NamespacesAttachment]
	if !held || r.scope.partial() || r.noKeys || r.users {
		return
	}
	saved, err := decodeExport(text, func(string) {})
	if err != nil || saved.KeyspaceEvents == nil { // planNamespaces has reported the error
		return
	}
	change := backup.Change{What: "keyspace events of the root", Outcome: backup.Applied}
	err = r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		_, err := r.env.changeAccess(ctx, pd, func(p *pdpb.AccessPolicy) error {
			if p.KeyspaceEvents != nil && *p.KeyspaceEvents != *saved.KeyspaceEvents {
				change.Outcome, change.Note = backup.Skipped, "the cluster has its own"
			}
			if p.KeyspaceEvents != nil || r.options.DryRun {
				return errNoChange
			}
			p.KeyspaceEvents = saved.KeyspaceEvents
			return nil
		})
		return err
	})
	if err != nil && !errors.Is(err, errNoChange) {
		change.Outcome, change.Note = backup.NotApplied, err.Error()
	}
	r.report(change)
}
