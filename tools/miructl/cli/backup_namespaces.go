package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// saveNamespaces returns the attachment with the records of the namespaces and the root's keyspace events,
// or nil if there are none.
func (e *env) saveNamespaces(ctx context.Context) ([]byte, error) {
	listed, err := e.listNamespaces(ctx)
	if err != nil || len(listed.Namespaces) == 0 && listed.RootKeyspaceEvents == nil {
		return nil, err
	}
	return encodeExport(&pdpb.AccessPolicy{
		Namespaces: viewEach(listed.Namespaces, (*pdpb.NamespaceStatus).GetNamespace), KeyspaceEvents: listed.RootKeyspaceEvents,
	})
}

// restoreScope is the part of a backup that is restored, and the namespaces that the cluster needs
// for it. Those are created after their keys, so that no client works in half a namespace.
type restoreScope struct {
	prefix, toPrefix       string
	namespace, toNamespace string
	spread                 bool

	missing []*pdpb.Namespace
	// obstacle says why the cluster cannot have them.
	obstacle string
	// unrecorded are the namespaces that keys name, if the backup has no records of namespaces.
	unrecorded map[keyspace.Namespace]bool
}

func (s *restoreScope) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&s.prefix, "prefix", "", "restore only the keys that begin with this `text`; with a namespace, in each of its databases")
	flags.StringVar(&s.toPrefix, "to-prefix", "", "replace --prefix in each key by this `text`")
	addNamespaceFlag(cmd, &s.namespace, "restore only the namespace with this `name`")
	flags.Func("to-namespace", "restore --namespace, or else the root, into the namespace with this `name`, and create it if needed", func(name string) error {
		s.toNamespace = name
		return keyspace.CheckName(name)
	})
	flags.BoolVar(&s.spread, "spread", false, "the layout of a namespace that is created (default as in the backup)")
}

func (s *restoreScope) check(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	if !changed("to-prefix") {
		s.toPrefix = s.prefix
	}
	s.toNamespace = cmp.Or(s.toNamespace, s.namespace)
	switch {
	case changed("prefix") && s.prefix == "":
		return errors.New("--prefix is empty: give a value, or leave it out to restore all keys")
	case changed("spread") && s.toNamespace == "":
		return errors.New("--spread needs --namespace or --to-namespace")
	}
	return nil
}

// partial reports whether the restore is meant for a cluster in use.
func (s *restoreScope) partial() bool {
	return s.prefix != "" || s.toPrefix != "" || s.toNamespace != ""
}

// planNamespaces compares the backup's namespaces with the cluster's, and completes the selection.
func (r *restoreRun) planNamespaces(ctx context.Context) error {
	s, selection := &r.scope, &r.options.Selection
	*selection = backup.Selection{Prefix: []byte(s.prefix), ToPrefix: []byte(s.toPrefix), From: s.namespace}
	saved, err := r.savedNamespaces()
	if err != nil {
		return err
	}
	if len(saved) == 0 && !s.partial() {
		s.unrecorded = map[keyspace.Namespace]bool{}
		r.options.Selected = s.noteKey
	}
	var wanted []*pdpb.Namespace
	for _, n := range saved {
		switch {
		case n.Removing:
			selection.Except = append(selection.Except, access.NamespaceOf(n))
		case !s.partial() && (r.users || !r.noKeys):
			wanted = append(wanted, n)
		}
	}
	if len(wanted) == 0 && s.toNamespace == "" {
		return nil
	}
	listed, err := r.env.listNamespaces(ctx)
	if err != nil {
		return fmt.Errorf("nothing was restored, because the cluster's namespaces are unknown: %w", err)
	}
	s.obstacle = listed.Obstacle
	if s.toNamespace != "" {
		target, err := r.targetNamespace(saved, listed)
		if err != nil {
			return err
		}
		wanted, selection.To = []*pdpb.Namespace{target}, access.NamespaceOf(target)
	}
	return s.findMissing(wanted, listed)
}

func (r *restoreRun) savedNamespaces() ([]*pdpb.Namespace, error) {
	text, held := r.attached[backup.NamespacesAttachment]
	if !held {
		return nil, nil
	}
	saved, err := decodeExport(text, func(string) {})
	if err == nil {
		err = access.Validate(saved)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the namespaces of the backup; use the miructl that wrote it: %w", err)
	}
	return saved.Namespaces, nil
}

// targetNamespace returns the record that --to-namespace should have. A backup that was made without
// a placement driver has keys of namespaces and no records.
func (r *restoreRun) targetNamespace(saved []*pdpb.Namespace, listed *pdpb.ListNamespacesResponse) (*pdpb.Namespace, error) {
	s, source := &r.scope, access.Find(saved, r.scope.namespace)
	switch {
	case s.obstacle != "":
		return nil, refusal{errors.New(s.obstacle)}
	case s.namespace != "" && len(saved) > 0 && (source == nil || source.Removing):
		return nil, negative{fmt.Errorf("the backup has no namespace %q: it has %q", s.namespace, viewEach(saved, (*pdpb.Namespace).GetName))}
	}
	target := &pdpb.Namespace{Name: s.toNamespace, Spread: source.GetSpread(), OrderedPipelines: source.GetOrderedPipelines(), Quota: source.GetQuota()}
	if source != nil {
		target.KeyspaceEvents, target.RedisCluster = source.KeyspaceEvents, source.RedisCluster
	}
	if existing := findNamespace(listed, target.Name); existing != nil {
		target.Spread = existing.Namespace.Spread
	}
	if r.cmd.Flags().Changed("spread") {
		target.Spread = s.spread
	}
	return target, nil
}

func (s *restoreScope) findMissing(wanted []*pdpb.Namespace, listed *pdpb.ListNamespacesResponse) error {
	for _, n := range wanted {
		switch existing := findNamespace(listed, n.Name).GetNamespace(); {
		case existing == nil:
			s.missing = append(s.missing, n)
		case existing.Removing:
			return negative{beingRemoved(existing)}
		case existing.Spread != n.Spread:
			return negative{fmt.Errorf("nothing was restored: the cluster has a namespace %s with the other layout; "+
				"restore into it with --namespace and without --spread, or choose another name with --to-namespace", n.Name)}
		}
	}
	return nil
}

// maxUnrecorded exceeds the namespaces that a cluster can have, so it refuses a list that was cut short.
const maxUnrecorded = 10000

func (s *restoreScope) noteKey(key []byte) {
	if n, _, ok := keyspace.NamespaceOf(key); ok && !n.IsRoot() && len(s.unrecorded) < maxUnrecorded {
		s.unrecorded[n] = true
	}
}

// planUnrecorded adds the namespaces that only keys name to the missing ones. A backup that was made
// without a placement driver has such keys.
func (r *restoreRun) planUnrecorded(ctx context.Context) {
	s := &r.scope
	if len(s.unrecorded) == 0 {
		return
	}
	listed, err := r.env.listNamespaces(ctx)
	if err != nil {
		r.report(backup.Change{What: "namespaces of the keys", Outcome: backup.NotApplied, Note: err.Error()})
		return
	}
	s.obstacle = listed.Obstacle
	for _, n := range slices.SortedFunc(maps.Keys(s.unrecorded), func(a, b keyspace.Namespace) int { return cmp.Compare(a.Name, b.Name) }) {
		if s.findMissing([]*pdpb.Namespace{{Name: n.Name, Spread: n.Spread}}, listed) != nil {
			r.report(backup.Change{
				What: "namespace " + n.Name, Outcome: backup.NotApplied,
				Note: "the cluster's has the other layout, or is being removed; restore its keys with --namespace",
			})
		}
	}
}

// checkNothingSelected fails if a prefix or a name was probably mistyped. A namespace that the backup
// records may be empty.
func (r *restoreRun) checkNothingSelected() error {
	saved, _ := r.savedNamespaces() // planNamespaces has checked them
	if r.scope.prefix != "" || r.scope.namespace != "" && len(saved) == 0 {
		return negative{errors.New("nothing was restored: the backup has no key with this --prefix or --namespace")}
	}
	return nil
}

// restoreNamespaces creates the missing namespaces.
func (r *restoreRun) restoreNamespaces(ctx context.Context) error {
	s := &r.scope
	if len(s.missing) > 0 && s.obstacle == "" {
		dropped, err := r.env.dropUnstorable(ctx, &pdpb.AccessPolicy{Namespaces: s.missing})
		r.report(dropped...)
		if err != nil && r.options.DryRun {
			return fmt.Errorf("cannot check whether the namespaces could be created: %w", err)
		}
		if err == nil && !r.options.DryRun {
			err = r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
				_, err := r.env.changeAccess(ctx, pd, s.addMissing)
				return err
			})
		}
		if err != nil {
			return fmt.Errorf("the keys are restored, but not their namespaces: %w\nRun the command again with --merge, as an administrator.", err)
		}
	}
	for _, n := range s.missing {
		change := backup.Change{What: "namespace " + n.Name, Outcome: backup.Applied}
		if s.obstacle != "" {
			change.Outcome, change.Note = backup.NotApplied, s.obstacle
		}
		r.report(change)
	}
	return nil
}

// addMissing is an edit of the policy that may be repeated.
func (s *restoreScope) addMissing(p *pdpb.AccessPolicy) error {
	for _, n := range s.missing {
		existing := access.Find(p.Namespaces, n.Name)
		if s.obstacle != "" || existing != nil && existing.Spread == n.Spread && !existing.Removing {
			continue
		}
		if err := addNamespace(proto.CloneOf(n))(p); err != nil {
			return err
		}
	}
	return nil
}

// tokenHolders returns the users outside --namespace that have tokens for it, with only those tokens.
func (s *restoreScope) tokenHolders(saved *pdpb.AccessPolicy) (holders []*pdpb.User) {
	if s.namespace == "" {
		return nil
	}
	for _, u := range proto.CloneOf(saved).Users {
		remove(&u.Tokens, func(token *pdpb.Secret) bool { return token.Namespace != s.namespace })
		for _, token := range u.Tokens {
			token.Namespace = s.toNamespace
		}
		if len(u.Tokens) > 0 {
			holders = append(holders, u)
		}
	}
	return holders
}

// narrowUsers leaves only --namespace, its users and their roles in a backup's policy.
func (s *restoreScope) narrowUsers(saved *pdpb.AccessPolicy) {
	if s.namespace == "" {
		return
	}
	remove(&saved.Users, func(u *pdpb.User) bool { return u.Namespace != s.namespace })
	var roles []string
	for _, u := range saved.Users {
		u.Namespace = s.toNamespace
		roles = append(roles, u.Roles...)
	}
	remove(&saved.Roles, func(r *pdpb.AccessRole) bool { return !slices.Contains(roles, r.Name) })
	remove(&saved.Namespaces, func(n *pdpb.Namespace) bool { return n.Name != s.namespace })
	for _, n := range saved.Namespaces {
		n.Name = s.toNamespace
	}
	saved.Quota, saved.KeyspaceEvents = nil, nil
}
