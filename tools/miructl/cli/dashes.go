package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

var (
	// takesData matches the usage line of a command that takes positional arguments, such as "put KEY VALUE". For
	// such a command, a word with a leading dash may be meant as data rather than as a flag.
	takesData = regexp.MustCompile(`^\S+ [\[(]?[A-Z]`)
	// plainWord matches a word that needs no quotes in a shell.
	plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)
	// shortOutput matches the flag -o with its value attached, as in -ojson.
	shortOutput = regexp.MustCompile(`^-o=?(table|json|yaml)$`)
)

// execute runs a command line. It fails if -h stands where an argument is expected, as in `kv put KEY -h`. Without
// this check, miructl would print the help and exit with 0. A calling script would then assume that the value was
// written.
func execute(root *cobra.Command) (*cobra.Command, error) {
	var misplaced error
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if given := cmd.Flags().Args(); takesData.MatchString(cmd.Use) && len(given) > 0 && cmd.ValidateArgs(given) != nil {
			misplaced = fmt.Errorf("the help flag stands in the place of an argument; `%s --help` shows the help", cmd.CommandPath())
			return
		}
		help(cmd, args)
	})
	cmd, err := root.ExecuteC()
	return cmd, errors.Join(err, misplaced)
}

// withDashes suggests a corrected command line when an argument was mistaken for a flag. For example, `kv put a -1`
// becomes `kv put -- a -1`. The second result is false if inserting "--" would not help.
func withDashes(cmd *cobra.Command, args []string) (string, bool) {
	if !takesData.MatchString(cmd.Use) || slices.Contains(args, "--") {
		return "", false
	}
	var flags, data []string
	for len(args) > 0 {
		if n := flagWords(cmd, args[0]); n > 0 && n <= len(args) {
			flags, args = append(flags, args[:n]...), args[n:]
		} else {
			data, args = append(data, args[0]), args[1:]
		}
	}
	path := strings.Fields(cmd.CommandPath())
	verbs := len(path) - 1
	if len(data) < verbs {
		return "", false
	}
	if named, _, _ := cmd.Root().Find(data[:verbs]); named != cmd {
		return "", false
	}
	data = data[verbs:]
	dashed := slices.ContainsFunc(data, func(arg string) bool { return len(arg) > 1 && arg[0] == '-' })
	if !dashed || cmd.ValidateArgs(data) != nil {
		return "", false
	}
	words := slices.Concat(path, flags, []string{"--"}, data)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " "), true
}

// flagWords returns how many words of the command line a flag occupies, given its first word. It returns 0 if the
// word is not a flag of the command.
func flagWords(cmd *cobra.Command, word string) int {
	long, isLong := strings.CutPrefix(word, "--")
	name, _, hasValue := strings.Cut(long, "=")
	flag := cmd.Flags().Lookup(name)
	switch {
	case word == "-o":
		return 2
	case shortOutput.MatchString(word):
		return 1
	case !isLong || flag == nil || name == "help":
		return 0
	case hasValue || flag.NoOptDefVal != "":
		return 1
	}
	return 2
}
