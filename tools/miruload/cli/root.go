package cli

import (
	"context"
	"io"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/internal/cmdline"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// sameInterrupt is how long further signals count as the first. The program "timeout" sends its signal twice: to the
// command, and then to its process group.
const sameInterrupt = 500 * time.Millisecond

// Run runs one command line and returns the exit code. The first SIGINT or SIGTERM cancels the command. A later
// signal ends the program.
func Run(ctx context.Context, args []string, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, func() { time.AfterFunc(sameInterrupt, stop) })

	return execute(ctx, outliveTerminal, args, out, errOut)
}

func execute(ctx context.Context, outlive outliveFunc, args []string, out, errOut io.Writer) int {
	root := func(began *bool) *cobra.Command { return newRoot(began, outlive) }
	return cmdline.Run[runner.CheckError](ctx, root, args, out, errOut)
}

// newRoot builds the command tree of miruload. *began is set to true once the command line has been parsed and a
// command is about to run.
func newRoot(began *bool, outlive outliveFunc) *cobra.Command {
	root := &cobra.Command{
		Use:   "miruload",
		Short: "Put load on Miruvor or its peers, and measure what it costs",
		Long: `Puts load on a cluster, and measures throughput and latency. Begin with:

  miruload run --endpoints HOST:7400

It writes only under a prefix of its own, and deletes its keys at the end.`,
		PersistentPreRun: func(*cobra.Command, []string) {
			*began = true
		},
	}
	addGroup(root, &cobra.Group{ID: "load", Title: "Test your cluster:"}, newRun(outlive))
	addGroup(root, &cobra.Group{ID: "after", Title: "After a run:"}, newClean(), newCompare())
	own := []*cobra.Command{newBench(), newOverview()}
	for _, declare := range studies {
		own = append(own, newStudy(declare))
	}
	addGroup(root, &cobra.Group{ID: "studies", Title: "Studies for Miruvor's developers, which start their own clusters:"}, own...)
	return root
}

func addGroup(root *cobra.Command, group *cobra.Group, commands ...*cobra.Command) {
	root.AddGroup(group)
	for _, cmd := range commands {
		cmd.GroupID = group.ID
		root.AddCommand(cmd)
	}
}
