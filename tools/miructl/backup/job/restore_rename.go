package job

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// maxLeftBehindNamed bounds the users, tokens and grants in one line of the result.
const maxLeftBehindNamed = 20

// movesKeys reports whether the keys go to another namespace than the one that had them, and so to other shards.
func (s *Scope) movesKeys() bool {
	return s.ToNamespace != "" && (s.saved == nil || s.saved.Id != s.present.GetNamespace().GetId())
}

func ordersPipelines(n *pdpb.Namespace) bool { return !n.GetSpread() || n.GetOrderedPipelines() }

// raiseVersions lifts all shards to the highest version of any shard and of the backup (B23). A restore that cannot
// do that goes on, and says so.
func (r *Restore) raiseVersions(ctx context.Context, kv *client.Client) error {
	_, err := bulk.Retry(ctx, bulk.Options{Patience: r.Options.Patience}, new(bulk.Progress), func() (uint64, error) {
		highest, err := admin.HighestVersion(ctx, kv)
		if err != nil || r.Options.DryRun {
			return highest, err
		}
		return highest, admin.RaiseVersions(ctx, kv, max(highest, r.Options.Census.Version))
	})
	if failed, ok := errors.AsType[*client.Error](err); ok && failed.Reason == kvpb.Reason_REASON_PERMISSION_DENIED {
		r.report(backup.Change{What: "raising the versions, which fencing numbers need", Outcome: backup.Skipped, Note: "it needs the role admin"})
		return nil
	}
	return err
}

// reportLeftBehind names what still belongs to the namespace that was restored under another name.
func (r *Restore) reportLeftBehind(ctx context.Context) {
	s := &r.Scope
	if s.Namespace == "" || s.Namespace == s.ToNamespace {
		return
	}
	policy, err := r.readPolicy(ctx)
	var left []string
	if err != nil {
		left = []string{"its users and tokens, if it exists"}
	} else if n := access.Find(policy.Namespaces, s.Namespace); n != nil {
		users, tokens := access.Members(policy, n.Name)
		left = slices.Concat(prefixed("user ", users), prefixed("token ", tokens), grantsOn(policy, access.NamespaceOf(n)))
	}
	if len(left) == 0 {
		return
	}
	if more := len(left) - maxLeftBehindNamed; more > 0 {
		left = append(left[:maxLeftBehindNamed], fmt.Sprintf("and %d more", more))
	}
	r.report(backup.Change{
		What: "clients of namespace " + s.Namespace, Outcome: backup.Skipped,
		Note: fmt.Sprintf("these stay with %s: %s; --replace without --to-namespace restores it in place", s.Namespace, strings.Join(left, ", ")),
	})
}

func prefixed(kind string, names []string) (all []string) {
	for _, name := range names {
		all = append(all, kind+name)
	}
	return all
}

// grantsOn names the grants on the full keys of a namespace. The policy may be nil.
func grantsOn(policy *pdpb.AccessPolicy, n keyspace.Namespace) (named []string) {
	within := func(g *pdpb.Grant) bool { return bytes.HasPrefix(g.Prefix, n.Prefix()) }
	for _, u := range policy.GetUsers() {
		if slices.ContainsFunc(u.Grants, within) {
			named = append(named, "a grant of user "+u.Name)
		}
	}
	for _, role := range policy.GetRoles() {
		if slices.ContainsFunc(role.Grants, within) {
			named = append(named, "a grant of role "+role.Name)
		}
	}
	return named
}

func (r *Restore) readPolicy(ctx context.Context) (policy *pdpb.AccessPolicy, err error) {
	err = r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		policy, err = pd.GetAccess(ctx)
		return err
	})
	return policy, err
}
