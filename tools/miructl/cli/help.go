package cli

import (
	_ "embed"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// introduction begins the help of miructl.
const introduction = `Five commands to begin with:

  miructl playground              run a cluster on this machine, until Ctrl-C
  miructl kv put greeting hello   write a key, from a second terminal
  miructl kv get greeting         read it
  miructl cluster health          see whether anything needs you to act
  miructl watch                   follow stores, shards and traffic

Miructl connects to the routers or placement drivers in --endpoints. The
address of one router is enough for every command, also through a tunnel.`

// examples has a paragraph for each command with examples: its name, and then the lines that its help shows.
//
//go:embed examples.txt
var examples string

// synonyms lists the verbs that mean the same. A command with one of them as its name or alias accepts the others too.
var synonyms = [][]string{
	{"ls", "list"},
	{"get", "show", "describe"},
	{"create", "add"},
	{"set", "put"},
	{"rm", "remove", "del", "delete"},
}

// group returns a command that only holds subcommands.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:         use,
		Short:       short,
		Args:        cobra.NoArgs,
		Annotations: map[string]string{groupAnnotation: ""},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}
	c.AddCommand(commands...)
	return c
}

const groupAnnotation = "group"

func isGroup(cmd *cobra.Command) bool {
	_, marked := cmd.Annotations[groupAnnotation]
	return marked || !cmd.Runnable()
}

// addSection adds subcommands, which the parent's help lists under a title.
func addSection(parent *cobra.Command, title string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	parent.AddCommand(commands...)
}

// completeHelp gives each command of the tree its synonyms and examples.
func completeHelp(root *cobra.Command) {
	texts := examplesByCommand()
	for _, cmd := range descendants(root) {
		cmd.Example = texts[shortPath(cmd)]
		for _, verbs := range synonyms {
			if isCalled(cmd, verbs...) {
				cmd.Aliases = slices.DeleteFunc(union(cmd.Aliases, verbs...), func(verb string) bool { return verb == cmd.Name() })
			}
		}
	}
}

func examplesByCommand() map[string]string {
	texts := map[string]string{}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(examples), "\n\n") {
		path, text, _ := strings.Cut(paragraph, "\n")
		texts[path] = text
	}
	return texts
}

// descendants returns all commands below one, in the order of the help.
func descendants(parent *cobra.Command) (all []*cobra.Command) {
	for _, cmd := range children(parent) {
		all = append(append(all, cmd), descendants(cmd)...)
	}
	return all
}

func children(parent *cobra.Command) []*cobra.Command {
	section := func(cmd *cobra.Command) int {
		return slices.IndexFunc(parent.Groups(), func(g *cobra.Group) bool { return g.ID == cmd.GroupID })
	}
	listed := slices.DeleteFunc(slices.Clone(parent.Commands()), func(cmd *cobra.Command) bool { return cmd.Hidden })
	slices.SortStableFunc(listed, func(a, b *cobra.Command) int { return section(a) - section(b) })
	return listed
}

// shortPath returns the words that follow "miructl" in a call of the command, such as "store ls".
func shortPath(cmd *cobra.Command) string {
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	return path
}

func namesOf(cmd *cobra.Command) []string { return append([]string{cmd.Name()}, cmd.Aliases...) }

// isCalled reports whether one of the words is the command's name or an alias.
func isCalled(cmd *cobra.Command, words ...string) bool {
	return slices.Contains(words, cmd.Name()) || slices.ContainsFunc(words, cmd.HasAlias)
}
