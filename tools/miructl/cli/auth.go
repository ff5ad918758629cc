package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newAuth(e *env) *cobra.Command {
	return group("auth", "Turn authentication on or off, and see who you are",
		newAuthStatus(e), newAuthEnable(e), newAuthDisable(e), newResetAdmin(e), newAuthExport(e), newAuthImport(e))
}

func newAuthStatus(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "status", Aliases: []string{"whoami"}, Short: "Show whether authentication is enabled, and your user and rights", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			me, err := e.WhoAmI(cmd.Context())
			if err != nil {
				return err
			}
			view := authView{Enabled: me.Enabled}
			if me.User != nil {
				view.User = new(viewUser(me.User))
			}
			return e.show(cmd, view, view.show)
		},
	}
}

type authView struct {
	Enabled bool      `json:"enabled"`
	User    *userView `json:"user"`
}

func (v authView) show(out io.Writer) {
	if v.Enabled {
		fmt.Fprintln(out, "authentication is enabled")
	} else {
		fmt.Fprintln(out, "authentication is disabled: every client may do everything")
	}
	if v.User == nil {
		return
	}
	fmt.Fprintln(out, "user: "+v.User.Name)
	if v.User.Namespace != "" {
		fmt.Fprintln(out, "namespace: "+v.User.Namespace)
	}
	if len(v.User.Roles) > 0 {
		fmt.Fprintln(out, "roles: "+strings.Join(v.User.Roles, ", "))
	}
	for _, g := range v.User.Grants {
		fmt.Fprintln(out, "  "+g)
	}
}

func newAuthEnable(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "enable", Short: "Require credentials from all clients", Args: cobra.NoArgs,
		Long: `Require credentials from all clients, also on open connections. Run it with the
credentials of an administrator, which proves that you will not be locked out.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			me, err := e.WhoAmI(cmd.Context())
			if err != nil {
				return err
			}
			return e.editAccess(cmd, "authentication is enabled", func(p *pdpb.AccessPolicy) error {
				name := me.User.GetName()
				if u := access.Compile(p).User(name); name != tlsconfig.NodeName && (u == nil || !u.Administers()) {
					return exit.Misuse(errors.New("this would lock you out: run it with the valid credentials of an administrator, for example\n" + cmd.Example))
				}
				p.Enabled = true
				return nil
			})
		},
	}
}

func newAuthDisable(e *env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "disable", Short: "Let every client do everything; users and roles stay stored", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !yes {
				if err := confirmRisk(cmd, "Every client will be able to read, write and administer everything.", "disable"); err != nil {
					return err
				}
			}
			return e.editAccess(cmd, "authentication is disabled", func(p *pdpb.AccessPolicy) error {
				p.Enabled = false
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func newResetAdmin(e *env) *cobra.Command {
	var password newPassword
	cmd := &cobra.Command{
		Use: "reset-admin", Short: "Give the user admin a new password, without the old one", Args: cobra.NoArgs,
		Long: `Give the user admin a new password and the role admin; create or enable it if needed.
Pass a node certificate as --tls-cert and --tls-key. In a cluster without TLS, run
it on the machine of the placement driver.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			view := changedView{Result: "reset user " + access.FirstAdministrator}
			secret, err := password.hash(cmd, &view)
			if err != nil {
				return err
			}
			// Ignore any configured password or token. This command is run when the administrator's password is lost,
			// so the configured password file may be missing.
			e.Credentials = func() (access.Credentials, error) { return access.Credentials{}, nil }
			cmd.SetContext(pdclient.OnBehalfOf(cmd.Context(), tlsconfig.NodeName, "reset-admin"))
			err = e.editWithSecret(cmd, view, func(p *pdpb.AccessPolicy) error {
				access.ResetAdministrator(p, secret)
				return nil
			})
			if code := status.Code(err); code == codes.Unauthenticated || code == codes.PermissionDenied {
				cmd.PrintErrln("miructl: reset-admin needs a node certificate as --tls-cert and --tls-key")
				return exit.Silent(err)
			}
			return err
		},
	}
	password.addFlags(cmd)
	return cmd
}
