package input

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var (
	integerType      = regexp.MustCompile(`^u?int\d*$`)
	pathPlaceholders = []string{"file", "directory", "binary", "program"}
)

// Command installs this package's parsers for sizes, paths and integers on the flags of a command and of all its
// subcommands. Warnings go to the command's standard error. Their help shows [PlainSwitches].
func Command(root *cobra.Command) {
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		// Cobra adds flags and commands of its own while it runs, so they are complete only now.
		PlainSwitches(cmd.LocalFlags())
		PlainSwitches(cmd.InheritedFlags())
		return usage(cmd)
	})
	installReaders(root)
}

func installReaders(cmd *cobra.Command) {
	warn := func(flag, warning string) { cmd.PrintErrf("%s: warning: --%s: %s\n", cmd.Root().Name(), flag, warning) }
	Flags(cmd.PersistentFlags(), warn)
	Flags(cmd.Flags(), warn)
	for _, sub := range cmd.Commands() {
		installReaders(sub)
	}
}

// PlainSwitches makes the help list each switch by its name alone. Otherwise pflag appends "[=true|false]" to it, which
// widens the first column of every page.
func PlainSwitches(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if _, ok := f.Value.(interface{ IsBoolFlag() bool }); ok {
			f.Value = struct{ pflag.Value }{f.Value} // hides that method
		}
	})
}

// Flags installs this package's parsers on the flags. The word in backquotes in a flag's help text selects the
// parser. With `bytes`, the flag accepts units such as MiB. With `file` or `directory`, "~/" and environment
// variables are expanded. All integers are read as decimal.
func Flags(flags *pflag.FlagSet, warn func(flag, warning string)) {
	flags.VisitAll(func(f *pflag.Flag) {
		_, done := f.Value.(*value)
		if read := readerOf(f); read != nil && !done {
			f.Value = &value{f.Value, read, func(warning string) { warn(f.Name, warning) }}
		}
	})
}

// IsPath reports whether a flag names a file or directory.
func IsPath(f *pflag.Flag) bool {
	shown, _ := pflag.UnquoteUsage(f)
	return f.Value.Type() == "string" && slices.Contains(pathPlaceholders, shown)
}

// reader rewrites what a user typed into the form that pflag reads correctly.
type reader func(text string, warn func(string)) (string, error)

func readerOf(f *pflag.Flag) reader {
	switch shown, _ := pflag.UnquoteUsage(f); {
	case IsPath(f):
		return Path
	case shown == "bytes":
		return inBytes
	case integerType.MatchString(f.Value.Type()):
		return decimal
	}
	return nil
}

// value wraps a pflag.Value, and rewrites the user's text before the flag parses it. For example, 1KiB becomes 1024.
type value struct {
	pflag.Value

	read reader
	warn func(string)
}

func (v *value) Set(text string) error {
	text, err := v.read(text, v.warn)
	if err != nil {
		return err
	}
	err = v.Value.Set(text)
	if err != nil && integerType.MatchString(v.Type()) {
		return badInteger(text, strings.HasPrefix(v.Type(), "uint"))
	}
	return err
}

// badInteger says why a flag has refused a text. pflag itself has one error for all causes.
func badInteger(text string, unsigned bool) error {
	_, err := strconv.ParseInt(text, 0, 64)
	remedy := "write a whole number, such as 1000"
	if unsigned {
		_, err = strconv.ParseUint(text, 0, 64)
		remedy = "write a whole number without a sign, such as 1000"
	}
	if errors.Is(err, strconv.ErrSyntax) {
		return errors.New(remedy)
	}
	return errors.New("the number is too large")
}
