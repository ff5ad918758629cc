package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newUser(e *env) *cobra.Command {
	return group("user", "Manage users", e.readAccess("ls", "List the users", e.showUsers),
		newUserAdd(e), newUserSet(e), newUserPasswd(e), newUserGrant(e), newUserRevoke(e), newUserRemove(e))
}

func newUserAdd(e *env) *cobra.Command {
	var password newPassword
	var roles []string
	var noPassword bool
	var namespace string
	cmd := &cobra.Command{
		Use: "add USER", Short: "Add a user", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			u, view := &pdpb.User{Name: args[0], Roles: union(roles), Namespace: namespace}, changedView{Result: "added user " + args[0]}
			if !noPassword {
				secret, err := password.hash(cmd, &view)
				if err != nil {
					return err
				}
				u.Passwords = []*pdpb.Secret{secret}
			}
			return e.editWithSecret(cmd, view, func(p *pdpb.AccessPolicy) error {
				if access.Find(p.Users, u.Name) != nil {
					return exit.Negative(fmt.Errorf("user %q exists already", u.Name))
				}
				p.Users = append(p.Users, u)
				return nil
			})
		},
	}
	password.addFlags(cmd)
	cmd.Flags().StringSliceVar(&roles, "role", nil, "`roles` of the user: admin, readwrite, readonly, monitor or your own")
	addNamespaceFlag(cmd, &namespace, "limit the user to the namespace with this `name`; its Redis connections work there")
	cmd.Flags().BoolVar(&noPassword, "no-password", false, "the user authenticates only with tokens or certificates")
	cmd.MarkFlagsMutuallyExclusive("no-password", "new-password-file", "generate-password")
	return cmd
}

func newUserSet(e *env) *cobra.Command {
	var to pdpb.User
	var dropOld, toRoot bool
	cmd := &cobra.Command{
		Use: "set USER", Short: "Disable or enable a user, or change its namespace or how it authenticates", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.editAccess(cmd, "changed user "+args[0], onUser(args[0], func(u *pdpb.User) error {
				if cmd.Flags().Changed("disabled") {
					u.Disabled = to.Disabled
				}
				if cmd.Flags().Changed("anonymous") {
					u.Anonymous = to.Anonymous
				}
				if cmd.Flags().Changed("certificate-names") {
					u.Certificates = to.Certificates
				}
				if to.Namespace != "" || toRoot {
					u.Namespace = to.Namespace
				}
				if dropOld {
					u.Passwords = u.Passwords[max(0, len(u.Passwords)-1):]
				}
				return nil
			}))
		},
	}
	cmd.Flags().BoolVar(&to.Disabled, "disabled", false, "refuse all requests of the user; --disabled=false undoes it")
	cmd.Flags().BoolVar(&to.Anonymous, "anonymous", false, "clients without credentials act as this user, which must be named default")
	cmd.Flags().StringSliceVar(&to.Certificates, "certificate-names", nil, "further common, DNS, URI or email `names` of the user's certificates")
	cmd.Flags().BoolVar(&dropOld, "drop-old-passwords", false, "keep only the newest password")
	addNamespaceFlag(cmd, &to.Namespace, "move the user into the namespace with this `name`; keys do not move")
	cmd.Flags().BoolVar(&toRoot, "no-namespace", false, "move the user into the root, where its roles apply to the whole cluster")
	cmd.MarkFlagsMutuallyExclusive("namespace", "no-namespace")
	cmd.MarkFlagsOneRequired("disabled", "anonymous", "certificate-names", "drop-old-passwords", "namespace", "no-namespace")
	return cmd
}

func newUserPasswd(e *env) *cobra.Command {
	var password newPassword
	var keepOld bool
	cmd := &cobra.Command{
		Use: "passwd [USER]", Short: "Change a user's password, or your own", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if keepOld && len(args) == 0 {
				return exit.Misuse(errors.New("--keep-old needs the name of the user"))
			}
			view := changedView{Result: "changed the password"}
			secret, err := password.hash(cmd, &view)
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return e.setOwnPassword(cmd, view, secret)
			}
			return e.editWithSecret(cmd, view, onUser(args[0], func(u *pdpb.User) error {
				if !keepOld {
					u.Passwords = nil
				}
				u.Passwords = append(u.Passwords, secret)
				return nil
			}))
		},
	}
	password.addFlags(cmd)
	cmd.Flags().BoolVar(&keepOld, "keep-old", false, "old passwords stay valid until user set --drop-old-passwords")
	return cmd
}

func newUserGrant(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "grant USER ROLE...", Short: "Give roles to a user", Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.editAccess(cmd, "changed user "+args[0], onUser(args[0], func(u *pdpb.User) error {
				u.Roles = union(u.Roles, args[1:]...)
				return nil
			}))
		},
	}
}

func newUserRevoke(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke USER ROLE...", Short: "Take roles from a user", Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.editAccess(cmd, "changed user "+args[0], func(p *pdpb.AccessPolicy) error {
				return revokeRoles(cmd, p, args[0], union(args[1:]))
			})
		},
	}
}

func revokeRoles(cmd *cobra.Command, p *pdpb.AccessPolicy, name string, roles []string) error {
	u := access.Find(p.Users, name)
	if u == nil {
		return admin.NoSuch("user", name)
	}
	var revoked []*pdpb.Grant
	for _, role := range roles {
		if !remove(&u.Roles, func(r string) bool { return r == role }) {
			return exit.Negative(fmt.Errorf("user %s does not have the role %q; nothing was changed", name, role))
		}
		revoked = append(revoked, access.Find(allRoles(p), role).GetGrants()...)
	}
	warnOfRemaining(cmd, "user "+name, access.Compile(p).User(name).Grants(), revoked...)
	return nil
}

func newUserRemove(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "remove USER", Short: "Remove a user with its passwords and tokens; keys stay", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.editAccess(cmd, "removed user "+args[0], func(p *pdpb.AccessPolicy) error {
				if !remove(&p.Users, func(u *pdpb.User) bool { return u.Name == args[0] }) {
					return admin.NoSuch("user", args[0])
				}
				return nil
			})
		},
	}
}

type userView struct {
	Name         string   `json:"name"`
	State        string   `json:"state"`
	Namespace    string   `json:"namespace,omitempty"`
	Roles        []string `json:"roles"`
	Grants       []string `json:"grants"`
	Passwords    int      `json:"passwords"`
	Tokens       int      `json:"tokens"`
	Certificates []string `json:"certificate_names"`
}

func viewUser(u *pdpb.User) userView {
	v := userView{
		Name: u.Name, State: "enabled", Namespace: u.Namespace, Roles: append([]string{}, u.Roles...), Grants: access.DescribeGrants(u.Grants),
		Passwords: len(u.Passwords), Tokens: len(u.Tokens), Certificates: append([]string{}, u.Certificates...),
	}
	if u.Disabled {
		v.State = "disabled"
	} else if u.Anonymous {
		v.State = "anonymous"
	}
	return v
}

func (e *env) showUsers(cmd *cobra.Command, p *pdpb.AccessPolicy) error {
	users, rows := []userView{}, []table.Row{}
	for _, u := range p.Users {
		v := viewUser(u)
		users = append(users, v)
		rows = append(rows, table.Row{
			v.Name, v.State, strings.Join(v.Roles, ","), v.Passwords, v.Tokens, strings.Join(v.Certificates, "\n"), strings.Join(v.Grants, "\n"),
			v.Namespace,
		})
	}
	return e.show(cmd, map[string]any{"users": users}, func(out io.Writer) {
		grid(out, table.Row{"user", "state", "roles", "passwords", "tokens", "certificate names", "own grants", "namespace"}, rows, "passwords", "tokens")
	})
}
