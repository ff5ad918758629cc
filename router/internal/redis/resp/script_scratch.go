package resp

import (
	"sync"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// callScratch is the memory that each redis.call of a run needs until it has written its reply.
type callScratch struct {
	writer  wire.Writer
	planner commands.Planner
	step    step
}

var callScratches = sync.Pool{New: func() any { return &callScratch{} }}

// plan is invocation.plan. The step is valid until the next call.
func (s *callScratch) plan(caller *guard.Caller, db *commands.Database, in invocation) *step {
	s.reset()
	s.planner.Caller, s.planner.Database = caller, db
	planned := in.plan(&s.planner)
	s.step.requests, s.step.reply = planned.requests, planned.reply
	s.step.overLimit = planned.overLimit
	return &s.step
}

func (s *callScratch) reset() {
	s.planner.Reset()
	s.planner.Caller = nil
	responses := s.step.responses
	if cap(responses) > window {
		responses = nil
	}
	clear(responses)
	s.step = step{responses: responses[:0]}
}

func (s *callScratch) release() {
	s.reset()
	if cap(s.writer.Buf) <= maxScratchBytes {
		callScratches.Put(s)
	}
}
