package job

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// copyPolicy copies namespaces and users from an incremental backup to the standby cluster, if they have changed. If
// the backup has a file of users, only that file is read, because it contains the namespaces too.
func (r *Standby) copyPolicy(ctx context.Context, changed backup.Attachments, phase backup.Phase, confirm func() error) error {
	text, hasUsers := changed[backup.UsersAttachment]
	if !hasUsers {
		text = changed[backup.NamespacesAttachment]
	}
	if text == nil {
		return nil
	}
	saved, err := decodePolicy(text)
	if err != nil {
		return fmt.Errorf("cannot read the users and namespaces of the primary; upgrade this miructl: %w", err)
	}
	// A reload replaces all the cluster's data with the backup's. It may have just switched the cluster from
	// read-only mode to standby mode. Wait until the placement driver knows the new mode, because in read-only mode
	// the driver refuses to remove namespaces.
	if r.last.Reloading {
		awaitReportedMode(ctx, r.Cluster, r.Terminal, pdpb.ModeStandby)
	}
	var changes []backup.Change
	caller, err := callerOf(ctx, r.Cluster)
	for complete := false; !complete && err == nil; {
		err = r.changePolicy(ctx, confirm, func(p *pdpb.AccessPolicy) {
			changes, complete = backup.MirrorPolicy(p, phase.Policy(p, saved), hasUsers, caller)
		})
	}
	if err != nil {
		return fmt.Errorf("copy the users and namespaces: %w", err)
	}
	for _, c := range changes {
		if phase == backup.Final && c.Outcome == backup.NotApplied && c.What != "user "+caller.User {
			r.Log.Warn("not copied: "+c.What, "why", c.Note)
		}
	}
	return nil
}

// changePolicy applies an edit to the standby's access policy. It writes the policy only if the edit has changed it.
func (r *Standby) changePolicy(ctx context.Context, confirm func() error, edit func(*pdpb.AccessPolicy)) error {
	err := r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		return pd.MirrorAccess(ctx, func(p *pdpb.AccessPolicy) error {
			before := proto.CloneOf(p)
			if edit(p); proto.Equal(before, p) {
				return errNoChange
			}
			return confirm()
		})
	})
	if errors.Is(err, errNoChange) {
		return nil
	}
	return err
}
