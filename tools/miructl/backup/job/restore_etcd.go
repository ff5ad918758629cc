package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// An etcd must never serve a part of its records, or those of two times. So it comes whole into a namespace that does not
// exist yet, or it replaces another etcd.

// planEtcds refuses the restore of a namespace that would break that rule. A restore of everything leaves out such keys.
func (r *Restore) planEtcds(wanted []*pdpb.Namespace, listed *pdpb.ListNamespacesResponse) error {
	s := &r.Scope
	for _, n := range wanted {
		present := admin.FindNamespace(listed, n.Name).GetNamespace()
		if !n.Etcd && !present.GetEtcd() {
			continue
		}
		switch err := r.checkEtcd(n, present); {
		case err == nil || r.NoKeys:
		case s.partial():
			return exit.Negative(fmt.Errorf("nothing was restored into namespace %s: %w", n.Name, err))
		default:
			r.Options.Selection.Except = append(r.Options.Selection.Except, access.NamespaceOf(n))
			s.leftOut = append(s.leftOut, backup.Change{What: "keys of namespace " + n.Name, Outcome: backup.NotApplied, Note: err.Error()})
		}
	}
	return nil
}

// checkEtcd takes the namespace as the restore would create it, and the cluster's namespace of that name, which may be nil.
func (r *Restore) checkEtcd(n, present *pdpb.Namespace) error {
	switch {
	case present != nil && present.Etcd != n.Etcd:
		return errors.New("only an etcd can replace an etcd; restore it with --namespace and another name in --to-namespace")
	case r.Scope.Prefix != "" || r.Scope.ToPrefix != "":
		return errors.New("an etcd is restored with all its keys; leave out --prefix and --to-prefix")
	case present != nil && !r.Replace:
		return errors.New("the keys of an etcd cannot be merged; restore it with --namespace and --replace")
	case r.source.moment().IsZero() && r.attached.Cut() == nil:
		return errors.New("an etcd needs a backup that is a consistent snapshot; choose another")
	}
	return access.CheckEtcd(n)
}

// unlistedEtcds finds the etcds of a backup without the list of namespaces, by their heads. That costs no further pass,
// because the census takes the place of the verification. The selection may only become narrower afterwards.
func (r *Restore) unlistedEtcds(ctx context.Context) (found []*pdpb.Namespace, _ error) {
	if _, listed := r.attached[backup.NamespacesAttachment]; listed || r.NoKeys {
		return nil, nil
	}
	if err := r.takeCensus(ctx); err != nil {
		return nil, exit.CauseOfStop(ctx, err)
	}
	for _, name := range r.Options.Census.Etcds {
		found = append(found, &pdpb.Namespace{Name: name, Etcd: true})
	}
	return found, nil
}

// clearUnfinishedEtcds deletes the records that a killed restore has left of the etcds that this one creates. They may be of
// another time. No client has seen them, because a namespace is created after its keys.
func (r *Restore) clearUnfinishedEtcds(ctx context.Context, kv *client.Client) error {
	if !r.Options.Merge || r.Options.DryRun || !slices.ContainsFunc(r.Scope.missing, (*pdpb.Namespace).GetEtcd) {
		return nil
	}
	listed, err := r.Cluster.ListNamespaces(ctx) // The verification may have taken hours.
	if err != nil {
		return err
	}
	for _, n := range r.Scope.missing {
		if !n.Etcd || r.isEmptyEtcd(n) {
			continue
		}
		if created := admin.FindNamespace(listed, n.Name); created != nil {
			return admin.NamespaceExists(created.Namespace)
		}
		_, err := bulk.Retry(ctx, bulk.Options{Patience: r.Options.Patience}, new(bulk.Progress), func() (uint64, error) {
			return kv.DeletePrefix(ctx, keyspace.EtcdPrefix(n.Name), nil)
		})
		if err != nil {
			return fmt.Errorf("delete what an earlier restore has left of the etcd in namespace %s: %w", n.Name, err)
		}
	}
	return nil
}

// isEmptyEtcd reports whether a namespace that the restore creates is an etcd without its keys. It gets the mark of an
// unfinished restore, so that clients and health learn the remedy.
func (r *Restore) isEmptyEtcd(n *pdpb.Namespace) bool {
	source := keyspace.Namespace{Name: cmp.Or(r.Scope.Namespace, n.Name)}
	return n.Etcd && (r.NoKeys || slices.Contains(r.source.excluded, source.Name) || slices.Contains(r.Options.Selection.Except, source))
}

func staysClosed(namespace string) string {
	return "refuses its clients until miructl backup restore LOCATION --namespace " + namespace + " --replace"
}
