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

// LeaveMemory reserves all but the given number of bytes of the memory for commands and replies.
func (s *Server) LeaveMemory(bytes int) (release func()) {
	taken := int(s.budget.Limit()) - bytes
	s.budget.ForceAcquire(taken)
	return func() { s.budget.Release(taken) }
}
