package cli

import (
	"context"
	"fmt"
	"io"
	"os/signal"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Run runs one command line and returns the exit code. SIGINT and SIGTERM end
// the command.
func Run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return RunOver(ctx, nil, args, in, out, errOut)
}

// RunOver is like Run, but handles no signals, and dials the cluster through the given function. The
// simulator uses it.
func RunOver(ctx context.Context, network dial.Func, args []string, in io.Reader, out, errOut io.Writer) int {
	out, errOut = escaping{out}, escaping{errOut}
	var began bool
	root := newRoot(&began, network)
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	root.SetContext(ctx)
	cmd, err := execute(root)
	if err == nil {
		return exit.CodeOK
	}
	if !exit.IsSilent(err) {
		fmt.Fprintf(errOut, "miructl: %v\n", err)
		if admin.Unauthenticated(err) && exit.CodeOf(ctx, err) == exit.CodeRefused {
			fmt.Fprintln(errOut, "Use --user, --password-file or --token-file.")
		}
	}
	if !began {
		if line, ok := withDashes(cmd, args); ok {
			fmt.Fprintf(errOut, "Arguments that begin with a dash must follow --:\n    %s\n", line)
		}
		return exit.CodeUsage
	}
	return exit.CodeOf(ctx, err)
}

// newRoot builds the command tree. *began is set to true once the flags and arguments of a command have been
// accepted. Any error before that is a usage error.
func newRoot(began *bool, network dial.Func) *cobra.Command {
	e := env{Cluster: admin.Cluster{Dial: network}}
	root := &cobra.Command{
		Use:   "miructl",
		Short: "Manage a Miruvor cluster, read and write its keys, or run one locally",
		Long: `Miructl connects to the routers or placement drivers in --endpoints. The
address of one router is enough for every command, also through a tunnel.`,
		Version:       version.String("miructl"),
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := e.validate(func(warning string) { warnf(cmd, "%s", warning) }); err != nil {
				return err
			}
			// Check for conflicting flags now, so that they count as a usage error. Cobra itself would check them
			// only after this hook.
			if err := cmd.ValidateFlagGroups(); err != nil {
				return err
			}
			findLogin := sync.OnceValues(func() (login.Login, error) {
				return login.Find(cmd.Context(), e.login, e.profileLogin, promptOf(cmd))
			})
			e.Credentials = func() (access.Credentials, error) {
				found, err := findLogin()
				return found.Current(), err
			}
			e.KeysFromUser = cmd.HasParent() && cmd.Parent().Name() == "kv"
			*began = true
			return nil
		},
	}
	root.SetVersionTemplate("{{.Version}}\n")
	e.addFlags(root.PersistentFlags())
	root.AddCommand(
		newCluster(&e),
		newStore(&e),
		newPD(&e),
		newShard(&e),
		newKept(&e),
		newOp(&e),
		newScheduler(&e),
		newConfig(&e),
		newHot(&e),
		newTop(&e),
		newTransactions(&e),
		newClient(&e),
		newHalt(&e),
		newUnhalt(&e),
		newWatch(&e),
		newKV(&e),
		newBackup(&e),
		newStandby(&e),
		newImport(&e),
		newExport(&e),
		newNamespace(&e),
		newAuth(&e),
		newUser(&e),
		newRole(&e),
		newToken(&e),
		newQuota(&e),
		newCerts(&e),
		newKubernetesSecrets(&e),
		newPlayground(),
	)
	input.Command(root)
	return root
}

// group returns a command that only holds subcommands.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}
	c.AddCommand(commands...)
	return c
}
