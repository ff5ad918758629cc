// Package cmdline runs the command line of miruload and miruchaos, and chooses the exit code.
package cmdline

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/internal/version"
)

// Exit codes. Scripts rely on them; miructl gives them the same meaning.
const (
	codeOK          = 0
	codeFailed      = 1
	codeUsage       = 2   // the command line is wrong; nothing was done
	codeNegative    = 6   // the tool ran, and its check failed
	codeInterrupted = 130 // SIGINT or SIGTERM
)

// Run runs one command line and returns the exit code. Three kinds of failure have their own exit codes:
//   - A usage error. This is any error before the command sets *began, which it must do after validating its flags
//     and arguments.
//   - An interrupt. This is any error after ctx has ended.
//   - A check that the tool ran and that did not pass. The tool reports this with an error of the type Negative.
//
// newRoot builds the tool's command tree.
func Run[Negative error](ctx context.Context, newRoot func(began *bool) *cobra.Command, args []string, out, errOut io.Writer) int {
	var began bool
	root := newRoot(&began)
	root.Version = version.String(root.Name())
	root.SetVersionTemplate("{{.Version}}\n")
	root.SilenceErrors = true
	root.SilenceUsage = true
	input.Command(root)
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(errOut)

	err := root.ExecuteContext(ctx)
	if err == nil {
		return codeOK
	}
	fmt.Fprintf(errOut, "%s: %v\n", root.Name(), err)
	switch {
	case !began:
		return codeUsage
	case ctx.Err() != nil:
		return codeInterrupted
	case errors.As(err, new(Negative)):
		return codeNegative
	}
	return codeFailed
}
