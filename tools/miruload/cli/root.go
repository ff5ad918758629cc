package cli

import (
	"context"
	"io"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/internal/cmdline"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Run runs one command line and returns the exit code. The first SIGINT or SIGTERM cancels the command. A second
// signal ends the program.
func Run(ctx context.Context, args []string, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)

	return cmdline.Run[runner.CheckError](ctx, newRoot, args, out, errOut)
}

// newRoot builds the command tree of miruload. *began is set to true once the command line has been parsed and a
// command is about to run.
func newRoot(began *bool) *cobra.Command {
	root := &cobra.Command{
		Use:   "miruload",
		Short: "Put load on Miruvor or its peers, and measure what it costs",
		PersistentPreRun: func(*cobra.Command, []string) {
			*began = true
		},
	}
	root.AddCommand(newRun(), newBench(), newCompare(), newOverview())
	for _, declare := range studies {
		root.AddCommand(newStudy(declare))
	}
	return root
}
