package resp

import (
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/tracking"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// Counting is how many wait for a walk over all keys that has not begun.
func (s *Server) Counting() int {
	s.keyCounter.mu.Lock()
	defer s.keyCounter.mu.Unlock()
	if s.keyCounter.next == nil {
		return 0
	}
	return s.keyCounter.next.waiters
}

// Held is how much is held of large commands and answers.
func (s *Server) Held() int64 { return s.budget.Used() }

// Jobs counts the scripts that wait or run.
func (s *Server) Jobs() int { return int(s.runner.Jobs()) }

// Oversized counts the commands that were too large to be atomic.
func (s *Server) Oversized() int { return int(s.executor.Oversized.Load()) }

// Commits counts the commits of scripts.
func (s *Server) Commits() int64 { return s.runner.Commits.Load() }

const (
	MaxCommandBytes = wire.MaxCommandBytes
	ArgOverhead     = wire.ArgOverhead
)

// Charged is the use of both budgets.
func (s *Server) Charged() int64 { return s.budget.Used() + s.buffers.Used() }

// TakeBuffers leaves connections nothing to borrow.
func (s *Server) TakeBuffers() (release func()) {
	s.buffers.ForceAcquire(int(s.buffers.Max))
	return func() { s.buffers.Release(int(s.buffers.Max)) }
}

// CommandNames lists the rows of the table that can run.
func CommandNames() (names []string) {
	for _, cmd := range newTable().byName {
		if len(cmd.subs) == 0 || cmd.local != nil {
			names = append(names, cmd.Name)
		}
		for _, sub := range cmd.subs {
			names = append(names, sub.Name)
		}
	}
	return names
}

// AuditColumns returns, for each administrative command, its action in the audit log and its reason for having none. A
// command is administrative if it needs that role, or writes without naming keys.
func AuditColumns() map[string][2]string {
	columns := map[string][2]string{}
	for _, cmd := range newTable().rows {
		if cmd.HasFlag("admin") || cmd.adminOnly || (cmd.HasFlag("write") && cmd.Keys == commands.NoKeys) || cmd.audit != "" {
			columns[cmd.Name] = [2]string{cmd.audit, cmd.unaudited}
		}
	}
	return columns
}

// Tracked describes the tracking table.
func (s *Server) Tracked() tracking.Stats { return s.tracking.Stats() }

// Row is what tests over the table know of a command that rowsOf may have made.
type Row struct {
	Name   string
	Writes bool
	// Args is the shortest form after the name, with KEY for each key and 1 for the other arguments.
	Args     []string
	Variadic bool
}

// RowsWithKeys lists the commands that have a plan and keys.
func RowsWithKeys() (rows []Row) {
	t := newTable()
	for _, name := range t.names {
		for _, cmd := range append([]command{*t.byName[name]}, t.byName[name].subs...) {
			if cmd.Plan != nil && cmd.Keys != commands.NoKeys && cmd.Group != "pubsub" {
				rows = append(rows, Row{cmd.Name, cmd.HasFlag("write"), shortestForm(&cmd), cmd.Arity < 0})
			}
		}
	}
	return rows
}

func shortestForm(cmd *command) (form []string) {
	args := make([][]byte, max(cmd.Arity, -cmd.Arity))
	for i := range args {
		args[i] = []byte("1")
	}
	if cmd.Keys.AfterStreams {
		args[len(args)-3] = []byte("streams")
		if len(args) > 4 {
			args[1] = []byte("group")
		}
	}
	for _, key := range cmd.keysOf(args) {
		key[0] = 0
	}
	for _, arg := range args[1+strings.Count(cmd.Name, "|"):] {
		form = append(form, strings.ReplaceAll(string(arg), "\x00", "KEY"))
	}
	return form
}

// Conflicts counts the attempts of jobs that had to be repeated.
func (s *Server) Conflicts() int64 { return s.runner.Conflicts.Load() }
