package store

import (
	"errors"
	"hash/crc32"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// replyReservation is a request's share of the replyBudget. It belongs to the goroutine that currently owns the
// request.
type replyReservation struct {
	// These fields are the bytes that the request has reserved in each pool. A request uses only one pool at a time.
	small, large int
	// used is the size of the reply that has been built so far.
	used int
	// target is the size of the reservation that the request waits for.
	target int
	// untilMs is when the request gives up waiting for memory, on the store's monotonic clock. It is zero until the
	// request first has to wait.
	untilMs uint64
	// measured says that a write's need for memory has been determined and reserved, so the write may be proposed.
	measured bool
	// local marks a read that a router in this process runs on its own goroutine (see LocalReads). Such a read may
	// reserve only a little memory, and only from the pool for small replies, which needs no lock.
	local bool
}

var (
	// errReplyBudgetFull aborts a read that must wait for more memory for its reply. The read starts over later.
	errReplyBudgetFull = errors.New("there is no room for the reply")
	// reservationPending is the placeholder response of a read that must wait for more memory for its reply.
	reservationPending = &kvpb.Response{}
)

// reserveReply reserves memory for bytes that are about to be added to the reply. It returns false if not enough
// memory is free. The request must then wait for memory, or return a shorter page.
func (r *Request) reserveReply(bytes int) bool {
	// Reserve an extra eighth, so that a reply that grows record by record seldom takes the mutex of the replyBudget.
	total, ahead := r.reservation.used+bytes, r.reservation.used/8
	if !r.hasReserved(total) && !r.store.replies.tryGrow(&r.reservation, total+ahead) {
		r.reservation.target = reservationGrowth*r.reservation.used + bytes
		return false
	}
	r.reservation.used = total
	return true
}

// hasReserved reports whether a reply of the given size fits the request's reserved memory, or is too small to need a
// reservation.
func (r *Request) hasReserved(bytes int) bool {
	return bytes <= max(freeReplyBytes, r.reservation.small, r.reservation.large)
}

// awaitReservation drops the partial reply and queues the request. The request starts over once it has been granted
// the number of bytes in r.reservation.target.
func (r *Request) awaitReservation() {
	r.found, r.reservation.used = nil, 0
	r.store.replies.wait(r)
}

// reserveForResponse resizes the request's reservation to the memory of its finished response.
func (r *Request) reserveForResponse(response *kvpb.Response) {
	records := len(response.GetScanPage().GetRecords()) + len(response.GetPinPage().GetRecords()) + len(response.GetFetch().GetRecords())
	bytes := response.SizeVT() + records*recordOverhead
	if bytes <= freeReplyBytes {
		bytes = 0
	}
	r.store.replies.resize(&r.reservation, bytes)
}

// releaseReservation frees the reservation of a request whose reply has been dropped or sent.
func (r *Request) releaseReservation() {
	r.reservation.used = 0
	r.store.replies.resize(&r.reservation, 0)
}

// Sent tells the store that the response has been sent, which frees the memory reserved for it. It must be called if
// AwaitsSent is set. The caller must not use the response afterwards.
func (r *Request) Sent() { r.releaseReservation() }

// Tenant returns whose turn the response takes on the stream to its router.
func (r *Request) Tenant() work.Tenant { return r.tenant }

// opMeter reserves memory for an op on a collection while the op runs. It implements collection.Meter.
type opMeter struct {
	request *Request
	key, op []byte
	// limit, if not zero, makes the meter abort an op that needs more than this many bytes. A meter with a limit only
	// measures, and never reserves memory.
	limit int

	// peak is the most memory that the op has asked for. It is zero while the op is too small to need a reservation.
	peak int
	// id identifies this op in opSizes. The value is a hash of "key" and "op", and is computed when the op first has to
	// reserve memory.
	id uint32
}

// Allow is called by a running op, with the total memory that the op now needs. It reserves that memory, or returns
// errReplyBudgetFull.
//
// A small op reserves nothing. Each reader goroutine runs only one op at a time, so small ops cannot add up to much.
func (m *opMeter) Allow(bytes int) error {
	if bytes <= max(m.peak, budget.FreeBytes) {
		return nil
	}
	r := m.request
	if r.reservation.local {
		return errReplyBudgetFull
	}
	sizes, nowMs := &r.store.replies.sizes, r.store.config.Raft.Elapsed
	needed := bytes
	if m.peak == 0 {
		m.id = crc32.Update(crc32.ChecksumIEEE(m.key), crc32.IEEETable, m.op)
		needed = max(bytes, sizes.get(m.id, nowMs()))
	}
	m.peak = bytes
	if m.reserve(needed, bytes/8) {
		return nil
	}
	if needed == bytes {
		needed = estimateOpSize(bytes)
		sizes.set(m.id, needed, nowMs())
	}
	r.reservation.target = r.reservation.used + needed
	return errReplyBudgetFull
}

// If an op cannot reserve the given bytes of memory, it must wait and then start over. estimateOpSize returns how
// much to reserve for the next try.
//
// A large op gets enough for the worst case: the largest possible reply, plus the data from which it is built. With a
// lower estimate, many large ops would run together, run out of memory halfway, and all start over.
func estimateOpSize(bytes int) int {
	if bytes <= smallReplyBytes {
		return reservationGrowth * bytes
	}
	return max(reservationGrowth*bytes, 2*collection.MaxReply)
}

// reserve reserves memory for the op, and reports whether it succeeded. If the request's reservation must grow, it
// grows by an extra margin of "ahead" bytes. If m.limit is set, the method reserves nothing, and only compares
// "bytes" with that limit.
func (m *opMeter) reserve(bytes, ahead int) bool {
	if m.limit > 0 {
		return bytes <= m.limit
	}
	r := m.request
	total := r.reservation.used + bytes
	return r.hasReserved(total) || r.store.replies.tryGrow(&r.reservation, total+ahead)
}

// finish records the peak memory of a completed op, so that the same op can reserve that much at once next time.
func (m *opMeter) finish() {
	if s := m.request.store; m.peak > 0 {
		s.replies.sizes.set(m.id, m.peak, s.config.Raft.Elapsed())
	}
}

// opSizes is a small cache of the memory that large ops have recently needed. It lets a repeated op reserve enough
// memory at once. Without the cache, hundreds of requests for one collection could each begin to read it, run out of
// memory and start over. A wrong size can delay an op, but does not change its result. The cache is safe for
// concurrent use.
type opSizes struct {
	mu    sync.Mutex
	slots [1024]opSize
}

type opSize struct {
	id      uint32
	bytes   int
	untilMs uint64
}

// get returns the remembered size of an op, or zero if it is unknown or has expired.
func (s *opSizes) get(id uint32, nowMs uint64) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.slots[id%uint32(len(s.slots))]; known.id == id && nowMs < known.untilMs {
		return known.bytes
	}
	return 0
}

func (s *opSizes) set(id uint32, bytes int, nowMs uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slots[id%uint32(len(s.slots))] = opSize{id: id, bytes: bytes, untilMs: nowMs + opSizeLifetimeMs}
}
