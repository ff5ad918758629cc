package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// saveUsers returns the attachment with users, roles and quotas: an export with the hashes.
func (e *env) saveUsers(ctx context.Context) (text []byte, err error) {
	err = e.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		policy, err := pd.ExportAccess(ctx)
		if err != nil {
			return e.explain(err)
		}
		text, err = encodeExport(policy)
		return err
	})
	return text, err
}

// savedUsers returns the policy in the backup.
func (r *restoreRun) savedUsers() (*pdpb.AccessPolicy, error) {
	text, held := r.attached[backup.UsersAttachment]
	if !held {
		return nil, negative{errors.New("the backup holds no users: leave out --users, or restore one that was created with --users")}
	}
	saved, err := decodeExport(text, func(string) {}) // the doubts are about files that people edit
	if err == nil {
		err = access.Validate(saved)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the users of the backup; use the miructl that wrote it: %w", err)
	}
	return saved, nil
}

// restoreUsers merges the backup's users into the cluster's, all or none. Without write it only
// checks that the caller may, and what would change.
func (r *restoreRun) restoreUsers(ctx context.Context, write bool) (changes []backup.Change, err error) {
	saved, err := r.savedUsers()
	if err != nil {
		return nil, err
	}
	holders := r.scope.tokenHolders(saved)
	r.scope.narrowUsers(saved)
	caller, err := r.env.caller(ctx)
	if err != nil {
		return nil, err
	}
	dropped, err := r.env.dropUnstorable(ctx, saved, &pdpb.AccessPolicy{Namespaces: r.scope.missing})
	if err != nil {
		return nil, err
	}
	err = r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		var stop error
		var sent bool
		changed, err := pd.ChangeAccess(ctx, func(p *pdpb.AccessPolicy) error {
			if stop = r.scope.addMissing(p); stop != nil { // a check runs before they are created
				return stop
			}
			changes, stop = backup.MergeUsers(p, saved, r.options.Existing, caller)
			tokens, conflict := backup.MergeTokens(p, holders, r.options.Existing)
			changes, stop = append(changes, tokens...), cmp.Or(stop, conflict)
			if stop == nil && (!write || !anyApplied(changes)) {
				stop = errNoChange
			}
			sent = sent || stop == nil
			return stop
		})
		switch {
		case errors.Is(stop, errNoChange):
			return nil
		case stop != nil:
			return stop
		case err != nil && sent && !pdclient.Refused(err):
			return uncertain{fmt.Errorf("the users may or may not have been restored: %w", err)}
		case err != nil:
			return r.env.explain(err)
		}
		for _, router := range changed.Unconfirmed {
			warnf(r.cmd, "router %s may not know the restored users yet: %s; see miructl cluster health", router.Addr, router.Why)
		}
		return nil
	})
	return append(changes, dropped...), err
}

// errNoChange ends an edit of the policy without a write.
var errNoChange = errors.New("no change")

func anyApplied(changes []backup.Change) bool {
	for _, change := range changes {
		if change.Outcome == backup.Applied {
			return true
		}
	}
	return false
}

// caller describes who runs the command.
func (e *env) caller(ctx context.Context) (backup.Caller, error) {
	me, err := e.whoAmI(ctx)
	if err != nil || e.tls.Cert == "" {
		return backup.Caller{User: me.GetUser().GetName()}, err
	}
	pair, err := tls.LoadX509KeyPair(e.tls.Cert, e.tls.Key)
	return backup.Caller{User: me.GetUser().GetName(), Certificate: pair.Leaf}, err
}

// reportUsersLeftOut says why a restore without --users has no users.
func (r *restoreRun) reportUsersLeftOut() {
	note := "the backup holds none (see backup create --users)"
	if _, held := r.attached[backup.UsersAttachment]; held {
		note = "--users restores them"
	}
	r.report(backup.Change{What: "users, roles and quotas", Outcome: backup.Skipped, Note: note})
}
