package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/backup"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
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

// dropUnstorableEvents removes notify-keyspace-events from policies if the cluster cannot store it, and returns the
// line that reports this. The cluster would otherwise refuse their namespaces and users too.
func (e *env) dropUnstorableEvents(ctx context.Context, policies ...*pdpb.AccessPolicy) ([]backup.Change, error) {
	if !slices.ContainsFunc(policies, access.HasKeyspaceEvents) {
		return nil, nil
	}
	var stores bool
	err := e.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) (err error) {
		stores, err = pd.StoresKeyspaceEvents(ctx)
		return err
	})
	if err != nil || stores {
		return nil, err
	}
	for _, p := range policies {
		p.KeyspaceEvents = nil
		for _, n := range p.Namespaces {
			n.KeyspaceEvents = nil
		}
	}
	note := fmt.Sprintf("the cluster stores them from feature level %d on; until then, use the routers' --redis-notify-keyspace-events", level.Settings)
	return []backup.Change{{What: "keyspace events", Outcome: backup.NotApplied, Note: note}}, nil
}
