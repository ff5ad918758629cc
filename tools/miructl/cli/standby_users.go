package cli

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// copyPolicy gives the standby the namespaces and users of a delta. The export of users has the namespaces too.
func (r *standbyRun) copyPolicy(ctx context.Context, changed backup.Attachments, confirm func() error) error {
	text, hasUsers := changed[backup.UsersAttachment]
	if !hasUsers {
		text = changed[backup.NamespacesAttachment]
	}
	if text == nil {
		return nil
	}
	saved, err := decodeExport(text, func(string) {})
	if err == nil {
		err = access.Validate(saved)
	}
	if err != nil {
		return fmt.Errorf("cannot read the users and namespaces of the primary; upgrade this miructl: %w", err)
	}
	if r.last.Reloading { // a cluster that still counts as read-only removes no namespace
		r.env.awaitReportedMode(ctx, r.cmd, pdpb.ModeStandby)
	}
	dropped, err := r.env.dropUnstorable(ctx, saved)
	if err != nil {
		return fmt.Errorf("copy the users and namespaces: %w", err)
	}
	for _, c := range dropped {
		r.log.Warn("not copied: "+c.What, "why", c.Note)
	}
	caller, err := r.env.caller(ctx)
	for complete := false; !complete && err == nil; {
		var changes []backup.Change
		err = r.changePolicy(ctx, confirm, func(p *pdpb.AccessPolicy) {
			changes, complete = backup.MirrorPolicy(p, saved, hasUsers, caller)
		})
		for _, c := range changes {
			if complete && c.Outcome == backup.NotApplied && c.What != "user "+caller.User {
				r.log.Warn("not copied: "+c.What, "why", c.Note)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("copy the users and namespaces: %w", err)
	}
	return nil
}

// changePolicy writes only if the edit makes a difference.
func (r *standbyRun) changePolicy(ctx context.Context, confirm func() error, edit func(*pdpb.AccessPolicy)) error {
	err := r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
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
