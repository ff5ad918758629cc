package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/accessfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// maxExportBytes bounds the size of a file from `auth export`. It has room for the largest access policy as indented
// JSON.
const maxExportBytes = 16 << 20

func newAuthExport(e *env) *cobra.Command {
	const short = "Print users, roles, namespaces and quotas as JSON, without passwords and tokens"
	return e.readAccess("export", short, func(cmd *cobra.Command, p *pdpb.AccessPolicy) error {
		for _, u := range p.Users {
			u.Passwords, u.Tokens = nil, nil
		}
		remove(&p.Namespaces, (*pdpb.Namespace).GetRemoving)
		for _, n := range p.Namespaces {
			n.Id = 0 // Leave the ID out of the export, because each cluster generates its own namespace IDs.
		}
		text, err := accessfile.Encode(&pdpb.AccessPolicy{Users: p.Users, Roles: p.Roles, Quota: p.Quota, Namespaces: p.Namespaces, KeyspaceEvents: p.KeyspaceEvents})
		if err != nil {
			return err
		}
		e.output = outputJSON
		return e.show(cmd, json.RawMessage(text), nil)
	})
}

func newAuthImport(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE", Short: "Add or replace the users, roles, namespaces and quotas of an export", Args: cobra.ExactArgs(1),
		Long: `Add or replace the users, roles, namespaces and quotas of an export, all or none.
Others stay. Existing users keep their passwords and tokens; new ones have none.
A grant names its keys with "prefixText": "shop/", or with "all": true.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			from, err := readExport(cmd, args[0])
			if err != nil {
				return err
			}
			result := fmt.Sprintf("imported %s and %s", plural.Of(len(from.Users), "user"), plural.Of(len(from.Roles), "role"))
			if len(from.Namespaces) > 0 {
				result += ", with " + plural.Of(len(from.Namespaces), "namespace")
				if err := e.prepareImportedNamespaces(cmd.Context(), from.Namespaces); err != nil {
					return fmt.Errorf("nothing was imported: %w", err)
				}
			}
			var changes []string
			err = e.editAccess(cmd, result, func(p *pdpb.AccessPolicy) error {
				before := proto.CloneOf(p)
				if err := importNamespaces(p, from.Namespaces); err != nil {
					return fmt.Errorf("nothing was imported: %w", err)
				}
				for _, u := range from.Users {
					old := access.Find(p.Users, u.Name)
					// Refuse to move an existing user from a named namespace to the root namespace. The move may be
					// an accident: a file from an older release omits the users' namespaces, and an empty name means
					// the root.
					if u.Namespace == "" && old.GetNamespace() != "" {
						return exit.Negative(fmt.Errorf("nothing was imported: user %s is in namespace %s, and the file has it in the root: "+
							`add "namespace": %[2]q, or first run miructl user set %[1]s --no-namespace`, u.Name, old.Namespace))
					}
					u.Passwords, u.Tokens = old.GetPasswords(), old.GetTokens()
				}
				remove(&p.Users, func(u *pdpb.User) bool { return access.Find(from.Users, u.Name) != nil })
				remove(&p.Roles, func(r *pdpb.AccessRole) bool { return access.Find(from.Roles, r.Name) != nil })
				p.Users, p.Roles, p.Quota = append(p.Users, from.Users...), append(p.Roles, from.Roles...), cmp.Or(from.Quota, p.Quota)
				p.KeyspaceEvents = cmp.Or(from.KeyspaceEvents, p.KeyspaceEvents)
				changes = access.Changes(before, p)
				return nil
			})
			if err != nil {
				return err
			}
			for _, change := range changes {
				cmd.PrintErrln(change)
			}
			return nil
		},
	}
}

// prepareImportedNamespaces takes the first steps of `namespace create` for each imported namespace that the cluster lacks.
func (e *env) prepareImportedNamespaces(ctx context.Context, imported []*pdpb.Namespace) error {
	listed, err := e.ListNamespaces(ctx)
	if err != nil {
		return err
	}
	for i, n := range imported {
		if err := keyspace.CheckName(n.Name); err != nil {
			return err
		}
		if n.Removing || access.Find(imported[:i], n.Name) != nil {
			return fmt.Errorf(`the file has namespace %s twice, or with "removing": correct it`, n.Name)
		}
		if admin.FindNamespace(listed, n.Name) != nil {
			continue
		}
		if err := e.checkNamespaceUnused(ctx, n); err != nil {
			return err
		}
		if err := e.prepareEtcd(ctx, n, admin.AddNamespace(n)); err != nil {
			return err
		}
	}
	return nil
}

// importNamespaces adds the imported namespaces to a policy, or updates those that exist. An existing namespace keeps
// its ID. The import must not change whether a namespace is spread over all shards, but the placement driver checks
// that.
func importNamespaces(p *pdpb.AccessPolicy, imported []*pdpb.Namespace) error {
	for _, n := range imported {
		switch old := access.Find(p.Namespaces, n.Name); {
		case old == nil:
			if err := admin.AddNamespace(n)(p); err != nil {
				return err
			}
		case old.Removing:
			return exit.Negative(admin.BeingRemoved(old))
		default:
			old.Spread, old.Quota = n.Spread, n.Quota
			old.OrderedPipelines, old.ConcurrentPipelines = n.OrderedPipelines, n.ConcurrentPipelines
			old.RedisCluster, old.Etcd = n.RedisCluster, old.Etcd || n.Etcd
			old.KeyspaceEvents = cmp.Or(n.KeyspaceEvents, old.KeyspaceEvents)
		}
	}
	return nil
}

func readExport(cmd *cobra.Command, path string) (*pdpb.AccessPolicy, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxExportBytes))
	if err != nil {
		return nil, err
	}
	p, err := accessfile.Decode(text, func(doubt string) { warnf(cmd, "%s", doubt) })
	if err != nil {
		return nil, fmt.Errorf("%s: nothing was imported: %w", path, err)
	}
	return p, nil
}
