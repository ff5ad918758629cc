package resp

import (
	"errors"
	"runtime"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

// Combined configures a server that shares its process with a store. Redis clients could make that store lose
// its leaderships or run out of memory, so two further rules apply.
//
// Connections yield the core. Go has no priorities, and lets a goroutine run for 10 ms. Raft would wait for a
// second at each step behind a hundred connections that always have input, or room for output.
//
// The values that writes return are bounded. They cannot be refused once they arrive, and so overdraw
// Config.MaxHeldBytes. From half of MaxOverdraftBytes on, commands like GETDEL are refused before they run.
// Beyond all of it, a client whose socket is full is disconnected, as by Redis's maxmemory-clients.
type Combined struct {
	MaxOverdraftBytes int64
}

// A connection yields after 64 commands or 64 KiB of replies, which take some tens of microseconds.
const (
	yieldAfterBytes  = 64 << 10
	commandWorkBytes = yieldAfterBytes / 64
)

var errOverdrawn = errors.New("unread replies exceed the router's memory")

// yielder counts the work of one goroutine, in bytes of replies.
type yielder struct{ bytes int }

func (y *yielder) add(s *Server, bytes int) {
	if s.config.Combined == nil {
		return
	}
	y.bytes += bytes
	if y.bytes >= yieldAfterBytes {
		y.bytes = 0
		runtime.Gosched()
	}
}

func (s *Server) refusesReturningWrite(requests []commands.KeyRequest) bool {
	c := s.config.Combined
	return c != nil && s.budget.Used() > s.budget.Max+c.MaxOverdraftBytes/2 &&
		slices.ContainsFunc(requests, func(r commands.KeyRequest) bool { return r.Write && r.HasPrevious })
}

func (s *Server) dropsSlowClients() bool {
	c := s.config.Combined
	return c != nil && s.budget.Used() > s.budget.Max+c.MaxOverdraftBytes
}
