package cli

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// takesNoArguments matches a usage line such as "scan" or "etcd --snapshot-file FILE".
var takesNoArguments = regexp.MustCompile(`^\S+( \[?--[a-z].*)?$`)

// argumentsError says that a command has refused its positional arguments.
type argumentsError struct{ error }

func (e argumentsError) Unwrap() error { return e.error }

// markArgumentErrors makes the commands return an [argumentsError] for wrong arguments. It also replaces cobra's
// "unknown command" where there are no subcommands.
func markArgumentErrors(root *cobra.Command) {
	for _, cmd := range descendants(root) {
		validate := cmd.Args
		if validate == nil || cmd.HasSubCommands() {
			continue
		}
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			err := validate(cmd, args)
			switch {
			case err == nil:
				return nil
			case len(args) > 0 && takesNoArguments.MatchString(cmd.Use):
				err = fmt.Errorf("unexpected argument %q: `%s` takes only flags", args[0], cmd.CommandPath())
			}
			return argumentsError{err}
		}
	}
}

// showUsage prints how a command is called.
func showUsage(w io.Writer, cmd *cobra.Command) {
	fmt.Fprintf(w, "Usage:\n  %s\n", cmd.UseLine())
	if cmd.HasExample() {
		fmt.Fprintf(w, "Examples:\n%s\n", cmd.Example)
	}
}

// showSuggestions prints the commands that the user may have meant. It prints nothing unless the arguments name an
// unknown command.
func showSuggestions(w io.Writer, root *cobra.Command, args []string) {
	parent, rest, _ := root.Find(args) // its error is that the command is unknown
	words := withoutFlags(rest)
	if !parent.HasSubCommands() || len(words) == 0 {
		return
	}
	if found := suggest(parent, words); len(found) > 0 {
		width := 0
		for _, cmd := range found {
			width = max(width, len(cmd.CommandPath()))
		}
		fmt.Fprintln(w, "Did you mean this?")
		for _, cmd := range found {
			fmt.Fprintf(w, "  %-*s   %s\n", width, cmd.CommandPath(), cmd.Short)
		}
	}
	fmt.Fprintf(w, "`%s --help` lists the commands.\n", parent.CommandPath())
}

// withoutFlags returns the words among which cobra looks for a subcommand. Like cobra, it assumes that an unknown flag
// takes a value. So do all flags of the commands that have subcommands, apart from those that print a text and exit.
func withoutFlags(args []string) (words []string) {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		switch arg := args[i]; {
		case arg == "":
		case arg[0] != '-':
			words = append(words, arg)
		case !strings.Contains(arg, "=") && (len(arg) == 2 || strings.HasPrefix(arg, "--")):
			i++
		}
	}
	return words
}
