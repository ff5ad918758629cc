package cli

import (
	"context"
	"errors"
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
		if shortPath(cmd) == "help" {
			showSuggestions(errOut, root, cmd.Flags().Args())
		}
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
		} else if errors.As(err, new(argumentsError)) {
			showUsage(errOut, cmd)
		} else {
			showSuggestions(errOut, root, args)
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
		Use:                "miructl",
		Short:              "Manage a Miruvor cluster, read and write its keys, or run one locally",
		Long:               introduction,
		Version:            version.String("miructl"),
		SilenceErrors:      true,
		SilenceUsage:       true,
		DisableSuggestions: true, // see suggest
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
			e.Requires = requirementOf(cmd)
			*began = true
			return nil
		},
	}
	root.SetVersionTemplate("{{.Version}}\n")
	e.addFlags(root.PersistentFlags())
	addCommands(root, &e)
	completeHelp(root)
	markArgumentErrors(root)
	input.Command(root)
	return root
}

func addCommands(root *cobra.Command, e *env) {
	const other = "Other commands"
	addSection(root, "Data", newKV(e), newNamespace(e), newImport(e), newExport(e))
	addSection(root, "The cluster and its load", newCluster(e), newWatch(e), newTop(e), newHot(e), newClient(e), newTransactions(e), newConfig(e))
	addSection(root, "Stores, shards and placement", newStore(e), newShard(e), newOp(e), newScheduler(e), newHalt(e), newUnhalt(e), newPD(e))
	addSection(root, "Backups", newBackup(e), newStandby(e), newKept(e))
	addSection(root, "Access", newAuth(e), newUser(e), newRole(e), newToken(e), newQuota(e), newCerts(e))
	addSection(root, other, newPlayground(), newKubernetesSecrets(e), newVersion(e))
	root.SetHelpCommandGroupID(other)
	root.SetCompletionCommandGroupID(other)
}

func newVersion(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of miructl", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return e.showStatement(cmd, cmd.Root().Version) },
	}
}
