package job

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// restoreUsers merges the backup's users into the cluster's in one atomic change. If "write" is false, it only checks
// the caller's permissions and returns what would change.
func (r *Restore) restoreUsers(ctx context.Context, write bool) (changes []backup.Change, err error) {
	saved, err := r.savedUsers()
	if err != nil {
		return nil, err
	}
	holders := r.Scope.tokenHolders(saved)
	r.Scope.narrowUsers(saved)
	caller, err := callerOf(ctx, r.Cluster)
	if err != nil {
		return nil, err
	}
	err = r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		var stop error
		var sent bool
		changed, err := pd.ChangeAccess(ctx, func(p *pdpb.AccessPolicy) error {
			// Add any missing namespaces to p first, because the restored users may belong to them. This matters when
			// the users are only being checked ("write" is false). The restore has not created the namespaces at that
			// point.
			if stop = r.addMissing(p); stop != nil {
				return stop
			}
			changes, stop = backup.MergeUsers(p, saved, r.Options.Existing, caller)
			tokens, conflict := backup.MergeTokens(p, holders, r.Options.Existing)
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
			return exit.Uncertain(fmt.Errorf("the users may or may not have been restored: %w", err))
		case err != nil:
			return r.Cluster.Explain(err)
		}
		for _, router := range changed.Unconfirmed {
			r.Terminal.Warnf("router %s may not know the restored users yet: %s; see miructl cluster health", router.Addr, router.Why)
		}
		return nil
	})
	return changes, err
}

// savedUsers returns the access policy that is stored in the backup.
func (r *Restore) savedUsers() (*pdpb.AccessPolicy, error) {
	text, held := r.attached[backup.UsersAttachment]
	if !held {
		return nil, exit.Negative(errors.New("the backup holds no users: leave out --users, or restore one that an administrator has created"))
	}
	saved, err := decodePolicy(text)
	if err != nil {
		return nil, fmt.Errorf("cannot read the users of the backup; use the miructl that wrote it: %w", err)
	}
	return saved, nil
}

// tokenHolders returns copies of the backup's users who have tokens limited to s.Namespace. Each copy has only those
// tokens, with their namespace changed to s.ToNamespace.
func (s *Scope) tokenHolders(saved *pdpb.AccessPolicy) (holders []*pdpb.User) {
	if s.Namespace == "" {
		return nil
	}
	for _, u := range proto.CloneOf(saved).Users {
		u.Tokens = slices.DeleteFunc(u.Tokens, func(token *pdpb.Secret) bool { return token.Namespace != s.Namespace })
		for _, token := range u.Tokens {
			token.Namespace = s.ToNamespace
		}
		if len(u.Tokens) > 0 {
			holders = append(holders, u)
		}
	}
	return holders
}

// narrowUsers reduces a backup's policy to the namespace s.Namespace, its users and their roles.
func (s *Scope) narrowUsers(saved *pdpb.AccessPolicy) {
	if s.Namespace == "" {
		return
	}
	saved.Users = slices.DeleteFunc(saved.Users, func(u *pdpb.User) bool { return u.Namespace != s.Namespace })
	var roles []string
	for _, u := range saved.Users {
		u.Namespace = s.ToNamespace
		roles = append(roles, u.Roles...)
	}
	saved.Roles = slices.DeleteFunc(saved.Roles, func(r *pdpb.AccessRole) bool { return !slices.Contains(roles, r.Name) })
	saved.Namespaces = slices.DeleteFunc(saved.Namespaces, func(n *pdpb.Namespace) bool { return n.Name != s.Namespace })
	for _, n := range saved.Namespaces {
		n.Name = s.ToNamespace
	}
	saved.Quota, saved.KeyspaceEvents = nil, nil
}

func callerOf(ctx context.Context, c *admin.Cluster) (backup.Caller, error) {
	me, err := c.WhoAmI(ctx)
	if err != nil || c.TLS.Cert == "" {
		return backup.Caller{User: me.GetUser().GetName()}, err
	}
	pair, err := tls.LoadX509KeyPair(c.TLS.Cert, c.TLS.Key)
	return backup.Caller{User: me.GetUser().GetName(), Certificate: pair.Leaf}, err
}

func anyApplied(changes []backup.Change) bool {
	for _, change := range changes {
		if change.Outcome == backup.Applied {
			return true
		}
	}
	return false
}
