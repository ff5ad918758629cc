package callstream

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/work"
)

// Stream sends calls to one server. It is safe for concurrent use.
//
// A call passes through three stages:
//
//  1. Queued: Send has accepted the call.
//  2. Sent: the writing goroutine has put the call into a message. This counts even if the write then fails.
//  3. Completed: the response has arrived, the deadline has passed, or the connection has ended.
//
// A call that completes without a response is reported as Unsent if it was still queued, and otherwise as Lost.
// Stages change only under the lock. So each call completes once, and an Unsent call has certainly not reached the
// server. Call.Owner is notified outside the lock, because it may call Send.
type Stream struct {
	config Config
	began  time.Time
	cancel context.CancelFunc
	ended  chan struct{} // closed when Stream.run returns
	// wake tells the writer that the queue is not empty.
	wake chan struct{}
	// delayed tells Flush that it has something to send. It is set when a call is held back in the queue because of
	// Call.Delay.
	delayed atomic.Bool
	// received is set whenever a message arrives. WatchHealth reads and clears the flag periodically, to detect a
	// silent server.
	received atomic.Bool

	mu sync.Mutex
	// refusal is the error with which new calls are refused: a *DownError, ErrStopping or ErrClosed. It is nil while
	// the stream accepts calls. That includes the first attempt to connect, when calls are queued.
	refusal   error
	connected bool
	// queue holds the calls that wait to be sent, oldest first. A call that expires or is abandoned stays in the
	// queue for a while, but is never sent. deadBytes is the memory of those dead calls.
	queue     []*Call
	deadBytes int
	// The first inTurns calls of the queue have been added to "turns", because they did not fit one message. Such a call
	// may be sent before older ones, and then stays in the queue until those have left.
	turns   work.Queue[*Call]
	inTurns int
	// pending holds every incomplete call, by ID. The next two fields summarize it:
	//   - bytes: the total size of the calls.
	//   - parked: how many of them are long polls (Call.Parked).
	pending map[uint64]*Call
	bytes   int
	parked  int
	lastID  uint64

	sweeper *time.Timer
	sweepAt time.Time // when the next scan for expired calls is due; zero if none is scheduled
}

// New returns a Stream and starts connecting. The caller must close the Stream.
func New(c Config) (*Stream, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &Stream{
		config:  c,
		began:   time.Now(),
		cancel:  cancel,
		ended:   make(chan struct{}),
		wake:    make(chan struct{}, 1),
		pending: map[uint64]*Call{},
	}
	s.sweeper = time.AfterFunc(time.Hour, s.sweep)
	s.sweeper.Stop()
	go s.run(ctx)
	return s, nil
}

// Send queues a call and never blocks. If Send returns an error, the call has had no effect and its owner is not
// notified.
func (s *Stream) Send(c *Call) error {
	c.queuedAt = time.Since(s.began)
	left := c.Deadline.Sub(s.began.Add(c.queuedAt))
	if left <= 0 {
		return ErrDeadline
	}
	if left < 4*c.Delay {
		c.Delay = 0 // send the call at once, because its deadline is near
	}
	c.Request.TimeoutMs = timeout(left - c.Delay)
	c.bytes = c.Request.SizeVT()
	if c.bytes > maxCallBytes {
		return ErrTooLarge // sending this call would break the stream for all calls
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.admit(c); err != nil {
		return err
	}
	s.lastID++
	c.Request.Id = s.lastID
	s.pending[s.lastID] = c
	s.bytes += c.bytes
	if c.Parked {
		s.parked++
	}
	s.queue = append(s.queue, c)
	s.sweepBy(c.Deadline)
	if c.Delay > 0 {
		// Start counting the call's waiting time only after c.Delay. Otherwise the stream would mistake this intended
		// wait for overload.
		c.queuedAt += c.Delay
		s.delayed.Store(true)
		return nil
	}
	s.signal()
	return nil
}

// Flush sends the calls that are held back in the queue because they have Call.Delay set. It never blocks.
func (s *Stream) Flush() {
	if s.delayed.Swap(false) {
		s.signal()
	}
}

func (s *Stream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// timeout returns the timeout to send to the server, in milliseconds. It is a little less than the time left, so that
// the server's response can arrive before the caller's deadline. Without a response, the caller would not know
// whether the call took effect.
func timeout(left time.Duration) uint32 {
	left -= min(left/10, 50*time.Millisecond)
	return uint32(max(1, left.Milliseconds()))
}

func (s *Stream) admit(c *Call) error {
	if s.refusal != nil {
		return s.refusal
	}
	if c.Urgent || c.Parked {
		return nil
	}
	if len(s.pending)-s.parked >= s.config.MaxInflight {
		return ErrBusy
	}
	// A call larger than MaxInflightBytes is accepted if no other call is in flight.
	if s.bytes > 0 && s.bytes+c.bytes > s.config.MaxInflightBytes {
		return ErrBusy
	}
	if s.slow(c.queuedAt) {
		return ErrSlow
	}
	return nil
}

// slow reports whether the oldest queued call has waited longer than Config.MaxQueueDelay. If so, this process or the
// server is overloaded, and a longer queue would only make all calls late. The caller holds the lock.
func (s *Stream) slow(now time.Duration) bool {
	bound := s.config.MaxQueueDelay
	return bound > 0 && s.connected && len(s.queue) > 0 && now-s.queue[0].queuedAt > bound
}

// Abandon fails a call without notifying its owner. It returns false if the call has completed
// or is about to.
func (s *Stream) Abandon(c *Call, cause error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.stage == completed || s.pending[c.Request.Id] != c {
		return false
	}
	s.drop(c, cause)
	s.compactQueue()
	return true
}

// Err returns why calls are refused at the moment, or nil.
func (s *Stream) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusal
}

// Inflight returns the number of incomplete calls.
func (s *Stream) Inflight() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pending)
}

// Close fails all pending calls and waits for the goroutines to end.
func (s *Stream) Close() {
	s.cancel()
	<-s.ended
}

// The caller holds the lock.
func (s *Stream) forget(c *Call) {
	delete(s.pending, c.Request.Id)
	s.bytes -= c.bytes
	if c.Parked {
		s.parked--
	}
}

// drop removes a pending call and marks it as failed. The caller holds the lock.
func (s *Stream) drop(c *Call, cause error) {
	s.forget(c)
	if c.stage == queued {
		s.deadBytes += c.memory()
	}
	c.fail(cause)
}

// compactQueue removes expired and abandoned calls from the send queue once they hold much memory. The writing
// goroutine normally removes them, but they pile up while it is blocked. The caller holds the lock.
func (s *Stream) compactQueue() {
	if s.deadBytes > s.config.MaxInflightBytes/4 {
		s.queue = slices.DeleteFunc(s.queue, func(c *Call) bool { return c.stage != queued })
		s.deadBytes = 0
		s.forgetTurns()
	}
}

// fail ends every pending call with the error "cause". From then on, the stream refuses new calls with the error
// "refusal".
func (s *Stream) fail(cause, refusal error) {
	s.mu.Lock()
	s.refusal, s.connected = refusal, false
	calls := make([]*Call, 0, len(s.pending))
	for _, c := range s.pending {
		c.fail(cause)
		calls = append(calls, c)
	}
	clear(s.pending)
	clear(s.queue)
	s.queue = s.queue[:0]
	s.forgetTurns()
	s.bytes = 0
	s.parked = 0
	s.deadBytes = 0
	s.mu.Unlock()
	notifyOwners(calls)
	if s.config.Down != nil {
		s.config.Down()
	}
}

func notifyOwners(calls []*Call) {
	for _, c := range calls {
		c.Owner.Settled(c)
	}
}

// sweepBy schedules a sweep. The sweep runs at the given time or slightly later. If an earlier sweep is already
// scheduled, nothing changes. The caller holds the lock.
//
// Sweeps need only one timer. A timer per call would be wasteful, because almost every call is answered in time.
func (s *Stream) sweepBy(deadline time.Time) {
	if !s.sweepAt.IsZero() && !deadline.Before(s.sweepAt) {
		return
	}
	s.sweepAt = deadline
	s.sweeper.Reset(max(minSweepGap, time.Until(deadline)))
}

func (s *Stream) sweep() {
	now, next := time.Now(), time.Time{}
	var late []*Call
	s.mu.Lock()
	for _, c := range s.pending {
		switch {
		case !c.Deadline.After(now):
			s.drop(c, ErrDeadline)
			late = append(late, c)
		case next.IsZero() || c.Deadline.Before(next):
			next = c.Deadline
		}
	}
	s.compactQueue()
	s.sweepAt = time.Time{}
	if !next.IsZero() {
		s.sweepBy(next)
	}
	s.mu.Unlock()
	notifyOwners(late)
}
