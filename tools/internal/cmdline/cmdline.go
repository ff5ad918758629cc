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

// Run runs one command line and returns the exit code. The type parameter Negative is the error type with which the
// tool reports a failed check. Such an error gets its own exit code. The end of ctx counts as an interrupt.
//
// newRoot builds the command tree. A command must set *began once it has accepted its flags and arguments. An error
// before that counts as a usage error.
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
