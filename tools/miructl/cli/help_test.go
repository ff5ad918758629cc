package cli

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// changingCommands lists, by group, the commands that can change the cluster, another server or a file.
var changingCommands = map[string]string{
	"":            "halt kubernetes-secrets playground unhalt",
	"auth":        "disable enable import reset-admin",
	"backup":      "create follow forget keygen restore retention",
	"certs":       "init",
	"certs issue": "client node",
	"client":      "kill",
	"cluster": "accept-drivers add-machine adopt combine durability forget-router init install mode move-machine renew replace-machine report " +
		"reset-time retire-machine rotate-backup-key rotate-ca separate",
	"cluster level": "raise",
	"config":        "set",
	"export":        "etcd redis",
	"import":        "compare etcd redis",
	"kept":          "backup discard",
	"kv":            "cas del del-range load put txn",
	"namespace":     "create isolate jump rm set spread",
	"op":            "cancel",
	"pd":            "recover remove replace",
	"quota":         "set",
	"role":          "add grant remove revoke",
	"scheduler":     "pause resume",
	"shard":         "add-replica move rebalance rebuild recover remove-replica split transfer-leader",
	"standby":       "follow promote reload",
	"store":         "before-stop drain label ok-to-stop remove replace undrain weight",
	"token":         "create revoke",
	"user":          "add grant passwd remove revoke set",
}

func changes(cmd *cobra.Command) bool {
	return slices.Contains(strings.Fields(changingCommands[shortPath(cmd.Parent())]), cmd.Name())
}

// wholeTree includes the commands that cobra adds.
func wholeTree() *cobra.Command {
	root := newRoot(new(bool), nil)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	return root
}

func parentsIn(root *cobra.Command) []*cobra.Command {
	return append(matching(descendants(root), (*cobra.Command).HasSubCommands), root)
}

func TestEachCommandEitherReadsOrChanges(t *testing.T) {
	var paths []string
	for _, cmd := range descendants(wholeTree()) {
		paths = append(paths, shortPath(cmd))
		if onlyReads(cmd) == changes(cmd) {
			t.Errorf("list `%s` in either readOnlyCommands or changingCommands", cmd.CommandPath())
		}
		for _, flag := range []string{"yes", "dry-run", "commit", "force"} {
			if onlyReads(cmd) && cmd.Flags().Lookup(flag) != nil {
				t.Errorf("`%s` has --%s, so it does not only read", cmd.CommandPath(), flag)
			}
		}
	}
	for _, path := range readOnlyCommands {
		if !slices.Contains(paths, path) {
			t.Errorf("readOnlyCommands has %q, which is no command", path)
		}
	}
	for path := range relatedWords {
		if !slices.Contains(readOnlyCommands, path) {
			t.Errorf("relatedWords has %q, which is no read-only command", path)
		}
	}
	for path := range examplesByCommand() {
		if !slices.Contains(paths, path) {
			t.Errorf("examples.txt has %q, which is no command", path)
		}
	}
}

func TestTheHelpListsEachCommandInAShortSection(t *testing.T) {
	const longestSection = 12
	for _, parent := range parentsIn(wholeTree()) {
		help, sizes := parent.UsageString(), map[string]int{}
		for _, cmd := range parent.Commands() {
			sizes[cmd.GroupID]++
			if strings.Count(help, "\n  "+cmd.Name()+" ") != 1 {
				t.Errorf("the help does not list `%s` once:\n%s", cmd.CommandPath(), help)
			}
		}
		for title, size := range sizes {
			if size > longestSection || (title == "" && len(sizes) > 1) {
				t.Errorf("`%s` lists %d commands under the title %q: use addSection", parent.CommandPath(), size, title)
			}
		}
	}
}

func TestSynonymsWorkEverywhere(t *testing.T) {
	root := wholeTree()
	for _, cmd := range descendants(root) {
		names := namesOf(cmd)
		for _, verbs := range synonyms {
			if isCalled(cmd, verbs...) {
				names = append(names, verbs...)
			}
		}
		// This also fails if an alias hides another command.
		for _, name := range names {
			line := append(strings.Fields(shortPath(cmd.Parent())), name)
			if found, _, err := root.Find(line); err != nil || found != cmd {
				t.Errorf("%q leads to `%s`, want `%s`: %v", line, found.CommandPath(), cmd.CommandPath(), err)
			}
		}
	}
}

// shellWord matches a word of a command line, which may be in single quotes.
var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

// parseExample checks the call of miructl in a line of a shell, and returns its command. It runs nothing.
func parseExample(t *testing.T, line string) *cobra.Command {
	t.Helper()
	_, call, _ := strings.Cut(line, "miructl ")
	var args []string
	for _, word := range shellWord.FindAllString(call, -1) {
		if strings.ContainsAny(word[:1], "<>|&") {
			break
		}
		args = append(args, strings.Trim(word, "'"))
	}
	cmd, rest, err := wholeTree().Find(args)
	for _, check := range []func() error{
		func() error { return cmd.ParseFlags(rest) },
		func() error { return cmd.ValidateArgs(cmd.Flags().Args()) },
		cmd.ValidateRequiredFlags,
		cmd.ValidateFlagGroups,
	} {
		if err == nil {
			err = check()
		}
	}
	if err != nil || isGroup(cmd) {
		t.Errorf("%s: leads to `%s`: %v", line, cmd.CommandPath(), err)
	}
	return cmd
}

func TestTheHelpBeginsWithFiveCommands(t *testing.T) {
	first := regexp.MustCompile(`(?m)^  (miructl .*?)   `).FindAllStringSubmatch(wholeTree().Long, -1)
	if len(first) != 5 {
		t.Fatalf("the help begins with %q", first)
	}
	for _, line := range first {
		if cmd := parseExample(t, line[1]); !cmd.HasExample() {
			t.Errorf("`%s` has no example", cmd.CommandPath())
		}
	}
}

func TestCommandsWithArgumentsHaveExamplesThatParse(t *testing.T) {
	// Programs call these, and users do not.
	exempt := []string{"help", "kubernetes-secrets", "store before-stop"}
	for _, cmd := range descendants(wholeTree()) {
		shown := false
		for line := range strings.Lines(cmd.Example) {
			called := parseExample(t, line)
			shown = shown || shortPath(called) == shortPath(cmd)
			if onlyReads(cmd) && !onlyReads(called) {
				t.Errorf("an example of `%s` changes something: %s", cmd.CommandPath(), line)
			}
		}
		needed := !takesNoArguments.MatchString(cmd.Use) && !slices.Contains(exempt, shortPath(cmd))
		if !shown && (needed || cmd.HasExample()) {
			t.Errorf("examples.txt has no call of `%s`", cmd.CommandPath())
		}
	}
}

func TestASurplusArgumentIsNotCalledAnUnknownCommand(t *testing.T) {
	for _, cmd := range descendants(wholeTree()) {
		if cmd.HasSubCommands() || shortPath(cmd.Parent()) == "completion" {
			continue
		}
		err := cmd.ValidateArgs([]string{"surplus"})
		if (err == nil && takesNoArguments.MatchString(cmd.Use)) || (err != nil && strings.Contains(err.Error(), "unknown command")) {
			t.Errorf("`%s surplus`: %v; its usage line is %q", cmd.CommandPath(), err, cmd.Use)
		}
	}
}

// slipsOf returns the word with each letter missing, doubled, or exchanged with the next.
func slipsOf(word string) (slips []string) {
	for i := range len(word) {
		slips = append(slips, word[:i]+word[i+1:], word[:i+1]+word[i:])
		if i > 0 {
			slips = append(slips, word[:i-1]+word[i:i+1]+word[i-1:i]+word[i+1:])
		}
	}
	return slips
}

func hasCommand(parent *cobra.Command, name string) bool {
	return slices.ContainsFunc(parent.Commands(), func(cmd *cobra.Command) bool { return isCalled(cmd, name) })
}

func TestAGuessThatReadsNeverLeadsToAChange(t *testing.T) {
	root := wholeTree()
	expectNoChange := func(parent *cobra.Command, words ...string) {
		t.Helper()
		if hasCommand(parent, words[0]) {
			return
		}
		for _, cmd := range matching(suggest(parent, words), changes) {
			t.Errorf("`%s %s` suggests `%s`", parent.CommandPath(), strings.Join(words, " "), cmd.CommandPath())
		}
	}
	var verbs, names []string
	for _, cmd := range descendants(root) {
		names = union(names, namesOf(cmd)...)
		if changes(cmd) {
			// These ask for a list, as in "role grants".
			expectNoChange(cmd.Parent(), cmd.Name()+"s")
			expectNoChange(cmd.Parent(), strings.TrimSuffix(cmd.Name(), "e")+"ed")
			expectNoChange(root, cmd.Name(), "status")
			expectNoChange(root, "show", cmd.Name())
		} else if !isGroup(cmd) {
			verbs = union(verbs, namesOf(cmd)...)
		}
	}
	guesses := strings.Fields("healthy half head last lead what log logs events more size usage lag peers cat has reports")
	for _, verb := range verbs {
		guesses = union(append(guesses, verb), slipsOf(verb)...)
	}
	guesses = slices.DeleteFunc(guesses, func(word string) bool {
		return word == "" || (slices.Contains(names, word) && !slices.Contains(verbs, word))
	})
	if testing.Short() {
		guesses = verbs
	}
	for _, parent := range parentsIn(root) {
		for _, guess := range guesses {
			expectNoChange(parent, guess)
		}
	}
}

func TestEachCommandIsSuggestedFromTheTop(t *testing.T) {
	root := wholeTree()
	for _, cmd := range descendants(root) {
		parent := cmd.Parent()
		if parent.Parent() != root {
			continue
		}
		// The group has its last letter twice, or follows the verb.
		noun := parent.Name()
		for _, words := range [][]string{{noun + noun[len(noun)-1:], cmd.Name()}, {cmd.Name(), noun}} {
			if found := suggest(root, words); !hasCommand(root, words[0]) && !slices.Contains(found, cmd) {
				t.Errorf("%q suggests %q, and not `%s`", words, shortPaths(found), cmd.CommandPath())
			}
		}
	}
}

func shortPaths(commands []*cobra.Command) (paths []string) {
	for _, cmd := range commands {
		paths = append(paths, shortPath(cmd))
	}
	return paths
}

func TestSuggestionsForCommonGuesses(t *testing.T) {
	suggestion := regexp.MustCompile(`(?m)^  miructl (.*?)   `)
	for line, want := range map[string]string{
		"health":                "cluster health",
		"HELTH":                 "cluster health",
		"-o json health":        "cluster health",
		"status":                "cluster status, auth status",
		"events":                "cluster events",
		"logs":                  "cluster events",
		"info":                  "cluster status",
		"get hello":             "kv get, namespace show, config get, shard get, store get",
		"put greeting hello":    "kv put, namespace set, config set, quota set, user set",
		"keys *":                "kv scan",
		"load":                  "top",
		"users":                 "user, user ls",
		"list stores":           "store ls",
		"stores list":           "store ls",
		"drain 3":               "store drain",
		"store drian 3":         "store drain",
		"store health":          "store ls, store get, cluster health",
		"store recover":         "",
		"store lst --limit 3":   "store ls",
		"kv ptu greeting hello": "kv put",
		"kv laod records.csv":   "kv load",
		"quota get":             "quota ls",
		"role grants":           "",
		"pd ls":                 "cluster status",
		"cluster level show":    "cluster level",
		"xyzzy":                 "",
	} {
		var out bytes.Buffer
		showSuggestions(&out, wholeTree(), strings.Fields(line))
		var got []string
		for _, match := range suggestion.FindAllStringSubmatch(out.String(), -1) {
			got = append(got, match[1])
		}
		if strings.Join(got, ", ") != want || !strings.HasSuffix(out.String(), "--help` lists the commands.\n") {
			t.Errorf("%s: printed\n%swant %q", line, &out, want)
		}
	}
}
