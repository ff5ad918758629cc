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
// subcommands. Warnings go to the command's standard error.
func Command(cmd *cobra.Command) {
	warn := func(flag, warning string) { cmd.PrintErrf("%s: warning: --%s: %s\n", cmd.Root().Name(), flag, warning) }
	Flags(cmd.PersistentFlags(), warn)
	Flags(cmd.Flags(), warn)
	for _, sub := range cmd.Commands() {
		Command(sub)
	}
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
	switch err := v.Value.Set(text); {
	case errors.Is(err, strconv.ErrRange):
		return errors.New("the number is too large")
	case errors.Is(err, strconv.ErrSyntax) && strings.HasPrefix(v.Type(), "uint"):
		return errors.New("write a whole number without a sign, such as 1000")
	case errors.Is(err, strconv.ErrSyntax):
		return errors.New("write a whole number, such as 1000")
	default:
		return err
	}
}
