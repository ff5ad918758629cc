package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Scope selects the part of a backup that is restored, and renames it. The zero value restores everything.
type Scope struct {
	// Prefix selects the keys that begin with it. ToPrefix replaces that prefix in the restored keys. If both are
	// equal, keys keep their names.
	Prefix, ToPrefix string
	// Namespace is the namespace whose keys are restored, and ToNamespace receives them. An empty Namespace means the
	// root. If Namespace is set, ToNamespace must be set too.
	Namespace, ToNamespace string
	// Spread says how ToNamespace must place its keys: over all shards if true, and in one shard if false. Nil allows
	// either.
	Spread *bool

	// saved is the backup's record of Namespace, and present is the cluster's status of ToNamespace. Both may be nil.
	saved   *pdpb.Namespace
	present *pdpb.NamespaceStatus
	// leftOut reports the namespaces whose keys are left out, such as one that a restore was replacing (B22).
	leftOut []backup.Change
	// missing lists the namespaces that the restored keys or users need, and that the cluster lacks.
	missing []*pdpb.Namespace
	// obstacle is the reason why the cluster cannot have namespaces, such as keys under a reserved prefix. It is empty
	// if the cluster can have them.
	obstacle string
	// unrecorded collects the namespaces that appear in the prefixes of restored keys. It is used only if the
	// backup has no list of namespaces.
	unrecorded map[keyspace.Namespace]bool
}

// partial reports whether the restore is limited to a prefix or namespace, or renames keys. Such a restore is meant
// for a cluster that is in use.
func (s *Scope) partial() bool {
	return s.Prefix != "" || s.ToPrefix != "" || s.ToNamespace != ""
}

// planNamespaces compares the backup's namespaces with the cluster's. It sets r.Options.Selection, and notes which
// namespaces must be created.
func (r *Restore) planNamespaces(ctx context.Context) error {
	s, selection := &r.Scope, &r.Options.Selection
	*selection = backup.Selection{Prefix: []byte(s.Prefix), ToPrefix: []byte(s.ToPrefix), From: s.Namespace}
	saved, err := r.savedNamespaces()
	if err != nil {
		return err
	}
	if len(saved) == 0 && !s.partial() {
		s.unrecorded = map[keyspace.Namespace]bool{}
		r.Options.Selected = s.noteKey
	}
	if cut := r.attached.Cut(); cut != nil && len(saved) == 0 {
		selection.Except = cut.Hidden
	}
	var wanted []*pdpb.Namespace
	for _, n := range saved {
		// The other prefix may hold a second copy, with keys that were deleted since (G11).
		if n.Spreading != nil || s.ToNamespace != "" {
			selection.Except = append(selection.Except, access.NamespaceOf(n).OtherLayout())
		}
		switch {
		case n.Removing, n.Etcd && s.partial() && s.Namespace == "": // A prefix may select a part of an etcd.
			selection.Except = append(selection.Except, access.NamespaceOf(n))
		case !s.partial() && (r.Users || !r.NoKeys):
			wanted = append(wanted, n)
		}
		r.leaveOutIfHalfRestored(n)
	}
	if s.ToNamespace == "" {
		unlisted, err := r.unlistedEtcds(ctx)
		if err != nil {
			return err
		}
		for _, n := range unlisted {
			if s.partial() {
				selection.Except = append(selection.Except, access.NamespaceOf(n))
			} else {
				wanted = append(wanted, n)
			}
		}
	}
	if len(wanted) == 0 && s.ToNamespace == "" {
		return nil
	}
	listed, err := r.Cluster.ListNamespaces(ctx)
	if err != nil {
		return fmt.Errorf("nothing was restored, because the cluster's namespaces are unknown: %w", err)
	}
	s.obstacle = listed.Obstacle
	if s.ToNamespace != "" {
		target, err := r.targetNamespace(saved, listed)
		if err != nil {
			return err
		}
		wanted, selection.To = []*pdpb.Namespace{target}, access.NamespaceOf(target)
		unlisted, err := r.unlistedEtcds(ctx)
		if err != nil {
			return err
		}
		target.Etcd = target.Etcd || access.Find(unlisted, s.Namespace) != nil
	}
	if err := r.planEtcds(wanted, listed); err != nil {
		return err
	}
	if r.Replace {
		return r.checkReplaceable()
	}
	return s.findMissing(wanted, listed)
}

func (r *Restore) leaveOutIfHalfRestored(n *pdpb.Namespace) {
	if n.Restoring == 0 {
		return
	}
	s, layout := &r.Scope, access.NamespaceOf(n)
	r.Options.Selection.Except = append(r.Options.Selection.Except, layout, layout.OtherLayout())
	if !s.partial() && !r.NoKeys && !n.Removing {
		s.leftOut = append(s.leftOut, backup.Change{What: "keys of namespace " + n.Name, Outcome: backup.NotApplied, Note: errHalfRestored(n).Error()})
	}
}

func (r *Restore) savedNamespaces() ([]*pdpb.Namespace, error) {
	text, held := r.attached[backup.NamespacesAttachment]
	if !held {
		return nil, nil
	}
	saved, err := decodePolicy(text)
	if err != nil {
		return nil, fmt.Errorf("cannot read the namespaces of the backup; use the miructl that wrote it: %w", err)
	}
	return saved.Namespaces, nil
}

// targetNamespace returns the settings for the namespace into which the keys are restored. The argument "saved" has
// the backup's namespaces, and "listed" has the cluster's.
//
// A backup has no list of namespaces if no placement driver answered while it was made. So "saved" can be empty
// although the backup has keys in namespaces.
func (r *Restore) targetNamespace(saved []*pdpb.Namespace, listed *pdpb.ListNamespacesResponse) (*pdpb.Namespace, error) {
	s, source := &r.Scope, access.Find(saved, r.Scope.Namespace)
	switch {
	case s.obstacle != "":
		return nil, exit.Refusal(errors.New(s.obstacle))
	case s.Namespace != "" && len(saved) > 0 && (source == nil || source.Removing):
		return nil, exit.Negative(fmt.Errorf("the backup has no namespace %q: it has %q", s.Namespace, namesOf(saved)))
	case source.GetRestoring() != 0 && !r.NoKeys:
		return nil, exit.Negative(errHalfRestored(source))
	}
	s.saved, s.present = source, admin.FindNamespace(listed, s.ToNamespace)
	target := &pdpb.Namespace{Name: s.ToNamespace, Spread: source.GetSpread(), OrderedPipelines: source.GetOrderedPipelines(), Quota: source.GetQuota()}
	if source != nil {
		target.KeyspaceEvents, target.RedisCluster = source.KeyspaceEvents, source.RedisCluster
		target.Etcd, target.ConcurrentPipelines = source.Etcd, source.ConcurrentPipelines
	}
	if s.present != nil {
		target.Spread = s.present.Namespace.Spread
	}
	if s.Spread != nil {
		target.Spread = *s.Spread
	}
	if target.Spread && s.Namespace != "" {
		target.OrderedPipelines = ordersPipelines(source)
	}
	return target, nil
}

func namesOf(namespaces []*pdpb.Namespace) (names []string) {
	for _, n := range namespaces {
		names = append(names, n.Name)
	}
	return names
}

func (s *Scope) findMissing(wanted []*pdpb.Namespace, listed *pdpb.ListNamespacesResponse) error {
	for _, n := range wanted {
		switch existing := admin.FindNamespace(listed, n.Name).GetNamespace(); {
		case existing == nil:
			s.missing = append(s.missing, n)
		case existing.Removing:
			return exit.Negative(admin.BeingRemoved(existing))
		case existing.Restoring != 0 && !existing.Etcd: // Only --replace writes keys into an etcd that exists.
			return exit.Negative(admin.BeingRestored(existing))
		case existing.Spread != n.Spread:
			return exit.Negative(fmt.Errorf("nothing was restored: the cluster has a namespace %s with the other layout; "+
				"restore into it with --namespace and without --spread, change its layout with --replace, or choose another name with --to-namespace", n.Name))
		}
	}
	return nil
}

// maxUnrecorded limits how many namespaces a restore infers from key prefixes, if the backup has no list of
// namespaces. Any further namespaces are ignored. This cannot go unnoticed: no cluster allows so many namespaces, so
// the restore fails to create them.
const maxUnrecorded = 10000

func (s *Scope) noteKey(key []byte) {
	if n, _, ok := keyspace.NamespaceOf(key); ok && !n.IsRoot() && len(s.unrecorded) < maxUnrecorded {
		s.unrecorded[n] = true
	}
}

// A backup has no list of namespaces if no placement driver answered while it was made. The restore then infers the
// namespaces from the prefixes of the keys. planUnrecorded notes which of them the cluster lacks, so that they are
// created.
func (r *Restore) planUnrecorded(ctx context.Context) {
	s := &r.Scope
	if len(s.unrecorded) == 0 {
		return
	}
	listed, err := r.Cluster.ListNamespaces(ctx)
	if err != nil {
		r.report(backup.Change{What: "namespaces of the keys", Outcome: backup.NotApplied, Note: err.Error()})
		return
	}
	s.obstacle = listed.Obstacle
	for _, n := range slices.SortedFunc(maps.Keys(s.unrecorded), func(a, b keyspace.Namespace) int { return cmp.Compare(a.Name, b.Name) }) {
		if access.Find(s.missing, n.Name).GetEtcd() && !n.Spread {
			continue
		}
		if s.findMissing([]*pdpb.Namespace{{Name: n.Name, Spread: n.Spread}}, listed) != nil {
			r.report(backup.Change{
				What: "namespace " + n.Name, Outcome: backup.NotApplied,
				Note: "the cluster's has the other layout, or is being removed; restore its keys with --namespace",
			})
		}
	}
}

// checkNothingSelected is called if no key in the backup has matched --prefix or --namespace. It normally fails,
// because the flag was probably mistyped. It succeeds if no prefix was given and the backup lists the namespace. The
// namespace then simply had no keys.
func (r *Restore) checkNothingSelected() error {
	saved, _ := r.savedNamespaces() // planNamespaces has already handled this error
	if r.Scope.Prefix != "" || (r.Scope.Namespace != "" && len(saved) == 0) {
		return exit.Negative(errors.New("nothing was restored: the backup has no key with this --prefix or --namespace"))
	}
	return nil
}

func (r *Restore) restoreNamespaces(ctx context.Context) error {
	s := &r.Scope
	if len(s.missing) > 0 && s.obstacle == "" && !r.Options.DryRun {
		err := r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
			_, err := r.Cluster.ChangeAccess(ctx, pd, r.addMissing)
			return err
		})
		if err != nil {
			return fmt.Errorf("the keys are restored, but not their namespaces: %w\nRun the command again with --merge, as an administrator.", err)
		}
	}
	for _, n := range s.missing {
		change := backup.Change{What: "namespace " + n.Name, Outcome: backup.Applied}
		if s.obstacle != "" {
			change.Outcome, change.Note = backup.NotApplied, s.obstacle
		} else if r.isEmptyEtcd(n) {
			change.Note = "this etcd has no keys, so it " + staysClosed(n.Name)
		}
		r.report(change)
	}
	return nil
}

// addMissing adds the missing namespaces to a policy. It skips the namespaces that the policy already has, so the
// call can be repeated.
func (r *Restore) addMissing(p *pdpb.AccessPolicy) error {
	s := &r.Scope
	for _, n := range s.missing {
		existing := access.Find(p.Namespaces, n.Name)
		if s.obstacle != "" || (existing != nil && existing.Spread == n.Spread && !existing.Removing) {
			continue
		}
		created := proto.CloneOf(n)
		add := admin.AddNamespace(created)
		if r.isEmptyEtcd(n) {
			created.Restoring = p.Revision + 1
		}
		if err := add(p); err != nil {
			return err
		}
	}
	return nil
}
