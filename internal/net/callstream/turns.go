package callstream

import (
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// All tenants of a router share its stream to a store. While one message takes everything that is queued, calls and
// answers leave in their order of arrival. Beyond that, the tenants take turns, so that a small call or answer does not
// wait behind the megabytes of another tenant. Those of one tenant always keep their order.

// workOfSending returns what a call or an answer of the given size counts in its tenant's turn.
func workOfSending(bytes int) work.Units { return work.Request + work.Bytes(bytes) }

// nextMessage moves queued answers into m, and returns them. The slice is valid until nextMessage runs again.
func (a *Answers) nextMessage(m *kvpb.Responses) []answer {
	a.mu.Lock()
	a.sender, a.ready = a.ready, a.sender[:0]
	if a.turns.Len() > 0 || !fitOneMessage(a.sender) {
		a.takeTurns()
	}
	a.mu.Unlock()
	m.Responses = m.Responses[:0]
	for i := range a.sender {
		m.Responses = append(m.Responses, a.sender[i].response)
	}
	return a.sender
}

func fitOneMessage(answers []answer) bool {
	size := 0
	for i := range answers {
		size += answers[i].bytes
	}
	return len(answers) <= 1 || (len(answers) <= maxAnswers && size <= maxAnswerBytes)
}

// takeTurns replaces the answers in a.sender with those whose turn it is. The caller holds the lock.
func (a *Answers) takeTurns() {
	for _, x := range a.sender {
		var tenant work.Tenant
		if x.account != nil {
			tenant = x.account.Tenant()
		}
		a.turns.Push(tenant, x)
	}
	clear(a.sender)
	a.sender = a.sender[:0]
	size := 0
	fits := func(_ work.Tenant, x answer) bool { return len(a.sender) == 0 || size+x.bytes <= maxAnswerBytes }
	for len(a.sender) < maxAnswers {
		x, tenant, ok := a.turns.Pop(fits)
		if !ok {
			return
		}
		a.turns.Charge(tenant, workOfSending(x.bytes))
		a.sender = append(a.sender, x)
		size += x.bytes
	}
}

// nextBatch moves calls from the queue into the message, and reports whether it moved any. The moved calls count as
// sent from now on, because even a failed write may reach the server.
func (s *Stream) nextBatch(message *kvpb.Requests) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	message.Requests = message.Requests[:0]
	b := batch{config: &s.config, message: message, now: time.Now()}
	if s.inTurns == 0 && s.fitsOneBatch() {
		for _, c := range s.queue {
			b.add(c)
		}
	} else {
		s.takeTurns(&b)
	}
	s.trimQueue()
	return len(message.Requests) > 0
}

func (s *Stream) fitsOneBatch() bool {
	size := 0
	for _, c := range s.queue {
		size += c.bytes
	}
	return len(s.queue) <= s.config.MaxBatch && size <= s.config.MaxBatchBytes
}

func (s *Stream) takeTurns(b *batch) {
	for _, c := range s.queue[s.inTurns:] {
		s.turns.Push(c.Tenant, c)
	}
	s.inTurns = len(s.queue)
	for {
		c, tenant, ok := s.turns.Pop(b.hasRoom)
		if !ok {
			return
		}
		s.turns.Charge(tenant, workOfSending(c.bytes))
		b.add(c)
	}
}

// trimQueue removes the calls before the oldest one that still waits.
func (s *Stream) trimQueue() {
	n := 0
	for ; n < len(s.queue) && s.queue[n].stage != queued; n++ {
		if c := s.queue[n]; c.SentAt.IsZero() {
			s.deadBytes -= c.memory()
		}
	}
	rest := copy(s.queue, s.queue[n:])
	clear(s.queue[rest:])
	s.queue, s.inTurns = s.queue[:rest], max(0, s.inTurns-n)
}

// forgetTurns must follow any other removal from the queue. The caller holds the lock.
func (s *Stream) forgetTurns() { s.turns, s.inTurns = work.Queue[*Call]{}, 0 }

// batch is a message of calls that is being filled.
type batch struct {
	config  *Config
	message *kvpb.Requests
	bytes   int
	now     time.Time
}

func (b *batch) hasRoom(_ work.Tenant, c *Call) bool {
	n := len(b.message.Requests)
	return n == 0 || c.stage != queued || (n < b.config.MaxBatch && b.bytes+c.bytes <= b.config.MaxBatchBytes)
}

// add skips a call that has expired or been abandoned.
func (b *batch) add(c *Call) {
	if c.stage == queued {
		c.stage, c.SentAt = sent, b.now
		b.bytes += c.bytes
		b.message.Requests = append(b.message.Requests, &c.Request)
	}
}
