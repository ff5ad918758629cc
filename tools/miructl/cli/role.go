package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newRole(e *env) *cobra.Command {
	return group("role", "Manage roles, which grant rights on keys and channels",
		e.readAccess("ls", "List the roles and their grants", e.showRoles), newRoleAdd(e), newRoleRemove(e),
		newRoleChange(e, "grant", "Give a role rights", grantRights), newRoleChange(e, "revoke", "Take rights from a role", revokeRights))
}

func newRoleAdd(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "add ROLE", Short: "Add a role without rights", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.editAccess(cmd, "added role "+args[0], func(p *pdpb.AccessPolicy) error {
				if access.Find(allRoles(p), args[0]) != nil {
					return exit.Negative(fmt.Errorf("role %q exists already", args[0]))
				}
				p.Roles = append(p.Roles, &pdpb.AccessRole{Name: args[0]})
				return nil
			})
		},
	}
}

func newRoleRemove(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "remove ROLE", Short: "Remove a role that no user has", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.editAccess(cmd, "removed role "+args[0], func(p *pdpb.AccessPolicy) error {
				role, err := customRole(p, args[0])
				if err != nil {
					return err
				}
				for _, u := range p.Users {
					if slices.Contains(u.Roles, role.Name) {
						return exit.Negative(fmt.Errorf("the role is in use: first run miructl user revoke %s %s", u.Name, role.Name))
					}
				}
				remove(&p.Roles, func(r *pdpb.AccessRole) bool { return r == role })
				return nil
			})
		},
	}
}

func newRoleChange(e *env, verb, short string, change func(*cobra.Command, *pdpb.AccessRole, *pdpb.Grant) error) *cobra.Command {
	var g pdpb.Grant
	var all bool
	cmd := &cobra.Command{
		Use: verb + " ROLE RIGHTS [PREFIX]", Short: short,
		Long: short + `. RIGHTS is a list of read, write and admin, with commas.
On channels, read subscribes and write publishes. Admin includes read and write,
and allows range deletions; with --all it administers the cluster.`,
		Args: cobra.MatchAll(cobra.RangeArgs(2, 3), func(_ *cobra.Command, args []string) error {
			return parseGrant(&g, args[1], strings.Join(args[2:], ""), all)
		}),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !g.Exact && bytes.HasSuffix(g.Prefix, []byte("*")) {
				warnf(cmd, "a prefix is not a pattern: its * matches only a *")
			}
			return e.editAccess(cmd, "changed role "+args[0], func(p *pdpb.AccessPolicy) error {
				role, err := customRole(p, args[0])
				if err != nil {
					return err
				}
				return change(cmd, role, &g)
			})
		},
	}
	cmd.Flags().BoolVar(&g.Channel, "channel", false, "Redis channels instead of keys")
	cmd.Flags().BoolVar(&g.Exact, "exact", false, "PREFIX is a whole key or channel")
	cmd.Flags().BoolVar(&all, "all", false, "all keys or channels, instead of a PREFIX")
	cmd.MarkFlagsMutuallyExclusive("exact", "all")
	return cmd
}

// parseGrant fills in a grant's rights and prefix from the command's arguments. An empty prefix requires --all, so
// that an unset shell variable cannot grant access to everything.
func parseGrant(g *pdpb.Grant, rights, prefix string, all bool) error {
	if all != (prefix == "") {
		return errors.New("give either a prefix that is not empty, or --all")
	}
	g.Prefix = []byte(prefix)
	for name := range strings.SplitSeq(rights, ",") {
		switch {
		case name == "read":
			g.Read = true
		case name == "write":
			g.Write = true
		case name == "admin" && !g.Channel:
			g.Admin = true
		default:
			return fmt.Errorf("unknown right %q: choose read, write or, for keys, admin", name)
		}
	}
	return nil
}

// grantFor returns the role's grant that covers the same keys or channels as the given grant, or nil.
func grantFor(role *pdpb.AccessRole, g *pdpb.Grant) *pdpb.Grant {
	for _, old := range role.Grants {
		if old.Channel == g.Channel && old.Exact == g.Exact && bytes.Equal(old.Prefix, g.Prefix) {
			return old
		}
	}
	return nil
}

func grantRights(_ *cobra.Command, role *pdpb.AccessRole, g *pdpb.Grant) error {
	if old := grantFor(role, g); old != nil {
		old.Read, old.Write, old.Admin = old.Read || g.Read, old.Write || g.Write, old.Admin || g.Admin
	} else {
		role.Grants = append(role.Grants, g)
	}
	return nil
}

func revokeRights(cmd *cobra.Command, role *pdpb.AccessRole, g *pdpb.Grant) error {
	err := narrowGrant(role, g)
	warnOfRemaining(cmd, "role "+role.Name, role.Grants, g)
	return err
}

// narrowGrant revokes rights from a role. It finds the role's grant that covers exactly the same keys or channels as
// g, and removes the rights of g from that grant.
func narrowGrant(role *pdpb.AccessRole, g *pdpb.Grant) error {
	old := grantFor(role, g)
	switch {
	case old == nil:
		return exit.Negative(fmt.Errorf("role %s has no grant with exactly this prefix: see miructl role ls", role.Name))
	case old.Admin && !g.Admin:
		return exit.Negative(errors.New("the grant has admin, which includes read and write: revoke admin too"))
	case !givesAny(old, g):
		return exit.Negative(fmt.Errorf("the grant with this prefix gives only %v; nothing was changed", access.RightsOf(old)))
	}
	old.Read, old.Write, old.Admin = old.Read && !g.Read, old.Write && !g.Write, false
	remove(&role.Grants, func(g *pdpb.Grant) bool { return access.RightsOf(g) == 0 })
	return nil
}

// warnOfRemaining warns if revoking some grants has not fully removed the access. It prints each remaining grant that
// overlaps a revoked one. For example, a grant to read "a" still covers the keys of a revoked grant to read "ab".
func warnOfRemaining(cmd *cobra.Command, holder string, remaining []*pdpb.Grant, revoked ...*pdpb.Grant) {
	for i, description := range access.DescribeGrants(remaining) {
		g := remaining[i]
		if slices.ContainsFunc(revoked, func(r *pdpb.Grant) bool { return givesAny(g, r) && (covers(g, r) || covers(r, g)) }) {
			warnf(cmd, "%s still has %s", holder, description)
		}
	}
}

// givesAny reports whether the first grant gives any of the rights that are set in the second grant.
func givesAny(g, named *pdpb.Grant) bool {
	return g.Admin || (g.Read && named.Read) || (g.Write && named.Write)
}

// covers treats inner.Prefix as the name of a single key or channel. It reports whether the grant "outer" applies to
// that name.
func covers(outer, inner *pdpb.Grant) bool {
	return outer.Channel == inner.Channel && bytes.HasPrefix(inner.Prefix, outer.Prefix) && (!outer.Exact || len(inner.Prefix) == len(outer.Prefix))
}

func customRole(p *pdpb.AccessPolicy, name string) (*pdpb.AccessRole, error) {
	if role := access.Find(p.Roles, name); role != nil {
		return role, nil
	}
	if access.Find(access.BuiltinRoles(), name) != nil {
		return nil, exit.Misuse(fmt.Errorf("role %s is built in and cannot be changed: add your own with miructl role add", name))
	}
	return nil, admin.NoSuch("role", name)
}

func allRoles(p *pdpb.AccessPolicy) []*pdpb.AccessRole {
	return append(access.BuiltinRoles(), p.Roles...)
}

type roleView struct {
	Name   string   `json:"name"`
	Grants []string `json:"grants"`
}

func (e *env) showRoles(cmd *cobra.Command, p *pdpb.AccessPolicy) error {
	var roles []roleView
	var rows []table.Row
	for _, r := range allRoles(p) {
		v := roleView{r.Name, access.DescribeGrants(r.Grants)}
		if r.Name == access.RoleMonitor {
			v.Grants = []string{"view the state of the cluster"}
		}
		roles, rows = append(roles, v), append(rows, table.Row{v.Name, strings.Join(v.Grants, "\n")})
	}
	return e.show(cmd, map[string]any{"roles": roles}, func(out io.Writer) { grid(out, table.Row{"role", "grants"}, rows) })
}
