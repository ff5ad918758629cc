package cli

import (
	"cmp"
	"errors"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newToken(e *env) *cobra.Command {
	return group("token", "Manage tokens, which have the rights of their user",
		e.readAccess("ls", "List the names of all tokens", e.showTokens), newTokenCreate(e), newTokenRevoke(e))
}

func newTokenCreate(e *env) *cobra.Command {
	var ttl time.Duration
	var namespace string
	cmd := &cobra.Command{
		Use: "create USER NAME", Short: "Create a token and print it", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			token, secret := access.NewToken(args[1])
			if ttl > 0 {
				secret.ExpiresAtMs = time.Now().Add(ttl).UnixMilli()
			} else if cmd.Flags().Changed("ttl") {
				return exit.Misuse(errors.New("--ttl must be positive, such as 720h"))
			}
			return e.editWithSecret(cmd, changedView{Result: "created token " + args[1], Secret: token}, onUser(args[0], func(u *pdpb.User) error {
				if namespace != u.Namespace {
					secret.Namespace = namespace
				}
				u.Tokens = append(u.Tokens, secret)
				return nil
			}))
		},
	}
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "the token expires after this `time` (default never)")
	addNamespaceFlag(cmd, &namespace, "limit the token to the namespace with this `name` (default that of its user)")
	return cmd
}

func newTokenRevoke(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke USER NAME", Aliases: []string{"rm"}, Short: "Revoke a token, also for open connections", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.editAccess(cmd, "revoked token "+args[1], onUser(args[0], func(u *pdpb.User) error {
				if !remove(&u.Tokens, func(s *pdpb.Secret) bool { return s.Id == args[1] }) {
					return admin.NoSuch("token", args[1])
				}
				return nil
			}))
		},
	}
}

type tokenView struct {
	User      string `json:"user"`
	Name      string `json:"name"`
	Expires   string `json:"expires,omitempty"`
	Namespace string `json:"namespace,omitempty"`
}

func (e *env) showTokens(cmd *cobra.Command, p *pdpb.AccessPolicy) error {
	tokens, rows := []tokenView{}, []table.Row{}
	for _, u := range p.Users {
		for _, s := range u.Tokens {
			v := tokenView{User: u.Name, Name: s.Id, Namespace: cmp.Or(s.Namespace, u.Namespace)}
			if s.ExpiresAtMs != 0 {
				v.Expires = time.UnixMilli(s.ExpiresAtMs).UTC().Format(time.RFC3339)
			}
			tokens, rows = append(tokens, v), append(rows, table.Row{v.User, v.Name, cmp.Or(v.Expires, "never"), v.Namespace})
		}
	}
	return e.show(cmd, map[string]any{"tokens": tokens}, func(out io.Writer) { grid(out, table.Row{"user", "token", "expires", "namespace"}, rows) })
}
