package resp

import (
	"errors"
	"runtime"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

// Combined configures a server that shares its process with a store. Busy Redis clients could make that store lose
// its leaderships or run out of memory. The server protects the store in two ways.
//
// First, connections yield the CPU often. Go has no priorities, and lets a goroutine run for 10 ms. Behind a hundred
// busy connections, each step of Raft would otherwise wait a second for the CPU.
//
// Second, the server limits its overdraft, which is the memory that it holds beyond Config.MaxHeldBytes. An overdraft
// comes from writes that return a value, such as GETDEL. The value cannot be dropped, because the write has already
// taken effect. Once the overdraft reaches half of MaxOverdraftBytes, the server refuses such writes. Once it exceeds
// MaxOverdraftBytes, the server disconnects clients that read too slowly, like Redis with maxmemory-clients.
type Combined struct {
	MaxOverdraftBytes int64
}

// A connection that shares its process with a store yields the CPU after 64 commands or 64 KiB of replies. That much
// work takes some tens of microseconds.
const (
	yieldAfterBytes  = 64 << 10
	commandWorkBytes = yieldAfterBytes / 64
	// Without such a store it does aloneFactor times that work. A long pipeline of commands that need no store never blocks,
	// and with a whole time slice each, a hundred of them would delay all other clients by seconds.
	aloneFactor = 8
)

var errOverdrawn = errors.New("unread replies exceed the router's memory")

// yielder makes a goroutine yield the CPU after a fixed amount of work, which it measures in bytes of replies.
type yielder struct{ bytes int }

func (y *yielder) add(s *Server, bytes int) {
	limit := yieldAfterBytes
	if s.config.Combined == nil {
		limit *= aloneFactor
	}
	y.bytes += bytes
	if y.bytes >= limit {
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
