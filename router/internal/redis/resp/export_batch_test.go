package resp

import "strings"

// ShortestForm returns the shortest form of a command, with KEY for each key and 1 for the other arguments. waits is
// true if the command does not join a batch.
func ShortestForm(name string) (form string, waits bool) {
	cmd := sharedTable.named([]byte(name))
	words := append(strings.Split(name, "|"), shortestForm(cmd)...)
	return strings.Join(words, " "), cmd.alone != nil || cmd.lists != nil || cmd.Blocks != nil || cmd.ends
}

var sharedTable = newTable()
