package cli

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/spelling"
)

const (
	maxSuggestions = 5
	// shortWord is the length up to which one wrong letter easily gives another word, as with "has" and "cas".
	shortWord = 4
)

// readOnlyCommands lists the commands that change nothing, whatever their flags and arguments. Any other command
// counts as one that changes something.
var readOnlyCommands = []string{
	"auth export", "auth status", "backup ls", "certs check", "client ls",
	"cluster check", "cluster describe-machine", "cluster events", "cluster health", "cluster level", "cluster status", "cluster verify",
	"completion bash", "completion fish", "completion powershell", "completion zsh", "config get", "help", "hot", "kept ls",
	"kv biggest", "kv get", "kv scan", "kv verify", "kv watch", "namespace ls", "namespace show", "op history", "op ls", "op watch",
	"quota ls", "role ls", "scheduler ls", "scheduler why", "shard get", "shard key", "shard ls", "store get", "store ls",
	"token ls", "top", "txn ls", "user ls", "version", "watch",
}

// relatedWords gives, for a read-only command, the words by which users of other databases look for it.
var relatedWords = map[string][]string{
	"cluster events": {"log", "logs", "alerts", "incidents"},
	"cluster status": {"info", "inspect", "view", "print", "state", "stat", "stats", "ping", "member", "members", "machines", "router", "routers", "drivers"},
	"config get":     {"setting", "settings", "options"},
	"kv get":         {"read", "fetch", "cat", "exists", "has", "ttl", "type", "mget", "hget", "hgetall"},
	"kv scan":        {"key", "keys", "range", "find", "search", "dump"},
	"namespace ls":   {"ns", "db", "database", "databases", "tenant", "tenants", "count", "dbsize", "redis", "etcd"},
	"op ls":          {"operation", "operations", "operator"},
	"shard ls":       {"region", "regions", "replica", "replicas", "leader", "leaders"},
	"store ls":       {"node", "nodes", "labels", "weights"},
	"top":            {"load", "metrics", "slowlog", "monitor"},
}

// onlyReads also holds for a group, which prints its help.
func onlyReads(cmd *cobra.Command) bool {
	return isGroup(cmd) || slices.Contains(readOnlyCommands, shortPath(cmd))
}

// suggest returns the commands that a user may have meant by the words, the first of which is no subcommand of parent.
//
// A user runs a suggestion without reading much. So a command that changes something is suggested only if all of this
// holds:
//
//   - The verb does not ask to read, and is not as near to a word that does.
//   - The command is in the group that the user has named, if any.
//   - The user has typed its verb, or has named its group and made a slip in the verb ([guess.isSlipOf]).
func suggest(parent *cobra.Command, words []string) []*cobra.Command {
	root := parent.Root()
	first := newGuess(root, words[0])
	if len(words) == 1 {
		return first.commandsNear(parent, first.reads)
	}
	// The words may be a group and a verb in either order, as in "stores list" and "list stores".
	second := newGuess(root, words[1])
	for _, pair := range [][2]guess{{first, second}, {second, first}} {
		noun, verb := pair[0], pair[1]
		for _, cmd := range children(parent) {
			if !cmd.HasSubCommands() || !isCalled(cmd, noun.nearest...) {
				continue
			}
			if found := verb.commandsNear(cmd, verb.reads); len(found) > 0 {
				return found
			}
		}
	}
	// The second word may be an argument, so only its exact spelling counts.
	return first.commandsNear(parent, first.reads || (second.reads && slices.Contains(second.nearest, second.typed)))
}

// guess is a word that a user has typed in the place of a command.
type guess struct {
	typed string
	// nearest has the known words that are equally near to the typed one. A known word stands only for itself.
	nearest []string
	// reads is set if one of them asks to read.
	reads bool
}

func newGuess(root *cobra.Command, typed string) guess {
	g := guess{typed: strings.ToLower(typed)}
	known := knownWords(root)
	words := slices.Sorted(maps.Keys(known))
	least := 1
	if len(g.typed) > shortWord+1 {
		least = 2
	}
	for _, word := range words {
		switch distance := spelling.Distance(g.typed, word); {
		case distance < least:
			g.nearest, least = []string{word}, distance
		case distance == least:
			g.nearest = append(g.nearest, word)
		}
	}
	if len(g.nearest) == 0 {
		g.nearest = slices.DeleteFunc(words, func(word string) bool { return !strings.HasPrefix(word, g.typed) })
	}
	g.reads = slices.ContainsFunc(g.nearest, func(word string) bool { return known[word] })
	return g
}

// knownWords returns the names of all commands and the related words, and for each whether it asks to read. A related
// word that is also a name, such as "load", does not, or a slip in `kv load` could not be corrected.
func knownWords(root *cobra.Command) map[string]bool {
	known := map[string]bool{}
	for _, cmd := range descendants(root) {
		for _, name := range namesOf(cmd) {
			known[name] = known[name] || (onlyReads(cmd) && !isGroup(cmd))
		}
	}
	for _, words := range relatedWords {
		for _, word := range words {
			if _, isName := known[word]; !isName {
				known[word] = true
			}
		}
	}
	return known
}

// commandsNear searches outwards from the command that the user has named, and returns the first matches.
func (g guess) commandsNear(parent *cobra.Command, readOnly bool) []*cobra.Command {
	found := matching(children(parent), func(cmd *cobra.Command) bool {
		return isCalled(cmd, g.nearest...) && (onlyReads(cmd) || (!readOnly && g.isSlipOf(cmd)))
	})
	if len(found) == 1 && isGroup(found[0]) {
		found = append(found, overviewOf(found[0])...)
	}
	if len(found) == 0 {
		found = matching(descendants(parent), func(cmd *cobra.Command) bool { return onlyReads(cmd) && g.leadsTo(cmd) })
	}
	if len(found) == 0 && !readOnly {
		found = matching(descendants(parent), func(cmd *cobra.Command) bool { return isCalled(cmd, g.typed) })
	}
	if len(found) == 0 {
		found = g.commandsOutside(parent)
	}
	return found[:min(len(found), maxSuggestions)]
}

// commandsOutside returns read-only commands for a verb that the parent lacks.
func (g guess) commandsOutside(parent *cobra.Command) (found []*cobra.Command) {
	if g.reads {
		found = overviewOf(parent)
	}
	all := descendants(parent.Root())
	// The verbs with synonyms are in many groups, and `kv get` is no answer to `user get`.
	if !slices.ContainsFunc(slices.Concat(synonyms...), func(verb string) bool { return slices.Contains(g.nearest, verb) }) {
		found = append(found, matching(all, func(cmd *cobra.Command) bool {
			return onlyReads(cmd) && g.leadsTo(cmd) && cmd != parent && !slices.Contains(found, cmd)
		})...)
	}
	if len(found) == 0 && g.reads {
		return matching(all, func(cmd *cobra.Command) bool { return shortPath(cmd) == "cluster status" })
	}
	return found
}

// leadsTo reports whether the guess is near to a name of the command, or to a related word.
func (g guess) leadsTo(cmd *cobra.Command) bool {
	related := relatedWords[shortPath(cmd)]
	return isCalled(cmd, g.nearest...) || slices.ContainsFunc(related, func(word string) bool { return slices.Contains(g.nearest, word) })
}

// isSlipOf reports whether the guess is a name of the command with at most one mistake. A longer form is no slip,
// because "role grants" and "scheduler paused" ask for a list. In a short name, only two exchanged letters are one.
func (g guess) isSlipOf(cmd *cobra.Command) bool {
	letters := func(word string) []byte { return slices.Sorted(slices.Values([]byte(word))) }
	return slices.ContainsFunc(namesOf(cmd), func(name string) bool {
		if strings.HasPrefix(g.typed, name) {
			return g.typed == name
		}
		return spelling.Distance(g.typed, name) == 1 && (len(name) > shortWord || slices.Equal(letters(g.typed), letters(name)))
	})
}

// overviewOf returns the commands that show what a command or its group is about.
func overviewOf(parent *cobra.Command) []*cobra.Command {
	if !isGroup(parent) {
		return matching([]*cobra.Command{parent}, onlyReads)
	}
	var found []*cobra.Command
	for _, verb := range []string{"status", "ls", "get", "check"} {
		found = append(found, matching(children(parent), func(cmd *cobra.Command) bool {
			return isCalled(cmd, verb) && onlyReads(cmd) && !slices.Contains(found, cmd)
		})...)
	}
	return found
}

func matching(commands []*cobra.Command, match func(*cobra.Command) bool) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(commands), func(cmd *cobra.Command) bool { return !match(cmd) })
}
