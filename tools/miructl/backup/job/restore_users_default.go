package job

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// chooseUsers decides whether a restore without --users adds the backup's users, and sets r.Users or r.withoutUsers.
//
// Only a whole restore into a new cluster adds them. Any other cluster may have revoked their secrets, or serve other
// people. The backup's own cluster has newer users, so it lacks nothing. For a cluster with other users, the caller must choose.
func (r *Restore) chooseUsers(ctx context.Context) {
	r.withoutUsers = backup.Change{What: "users, roles and quotas", Outcome: backup.Skipped, Note: "--users restores them"}
	if _, held := r.attached[backup.UsersAttachment]; !held {
		r.withoutUsers.Note = "the backup holds none"
		return
	}
	if !r.UsersIfNew || !r.isWhole() {
		return
	}
	saved, err := r.savedUsers()
	if err == nil && len(saved.Users)+len(saved.Roles)+proto.Size(saved.Quota) == 0 {
		r.withoutUsers.Note = "the backup holds none"
		return
	}
	if cluster, _, err := r.Cluster.FindRouters(ctx); err == nil && cluster.String() == r.source.cluster {
		r.withoutUsers.Note = "the backup is of this cluster, which keeps its present ones; --users adds those that it lacks"
		return
	}
	if err == nil {
		r.Users, err = r.hasNoOtherUsers(ctx)
	}
	why := "the cluster has users or roles of its own"
	if err != nil {
		why = err.Error()
	}
	r.withoutUsers.Outcome, r.withoutUsers.Note = backup.NotApplied, why+"; --users adds those of the backup, and --users=false leaves them out"
}

// hasNoOtherUsers reports whether the cluster has no role, and no user but the caller and one for clients without credentials.
func (r *Restore) hasNoOtherUsers(ctx context.Context) (none bool, _ error) {
	caller, err := callerOf(ctx, r.Cluster)
	if err != nil {
		return false, err
	}
	err = r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		p, err := pd.GetAccess(ctx)
		if err != nil {
			return r.Cluster.Explain(err)
		}
		none = len(p.Roles) == 0 && !slices.ContainsFunc(p.Users, func(u *pdpb.User) bool { return u.Name != caller.User && !u.Anonymous })
		return nil
	})
	return none, err
}
