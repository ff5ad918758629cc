package store

import (
	"errors"
	"hash/crc32"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// room is a request's share of the replyBudget. It belongs to the owner of the request.
type room struct {
	// What it holds of the two parts. At most one is not zero.
	modest, large int
	// used are the bytes that the reply has so far.
	used int
	// wanted is what it waits for, until untilMs of the store's Elapsed.
	wanted  int
	untilMs uint64
	// measured says of a write that it has all the room that it needs.
	measured bool
}

var (
	// errNoRoom ends a read that must wait for room.
	errNoRoom = errors.New("there is no room for the reply")
	// roomPending is the placeholder result of such a read.
	roomPending = &kvpb.Response{}
)

// use takes room for bytes that a reader is about to add to the reply. After false, the read must
// wait, or end its page.
func (r *Request) use(bytes int) bool {
	total, ahead := r.room.used+bytes, r.room.used/8 // so that a page seldom takes the lock
	if !r.holds(total) && !r.store.replies.tryGrow(&r.room, total+ahead) {
		r.room.wanted = roomGrowth*r.room.used + bytes
		return false
	}
	r.room.used = total
	return true
}

func (r *Request) holds(bytes int) bool {
	return bytes <= max(freeReplyBytes, r.room.modest, r.room.large)
}

// awaitRoom has the request start over once it has the room that it wants.
func (r *Request) awaitRoom() {
	r.found, r.room.used = nil, 0
	r.store.replies.wait(r)
}

// keepRoomFor replaces the room of a request by that of its response.
func (r *Request) keepRoomFor(response *kvpb.Response) {
	records := len(response.GetScanPage().GetRecords()) + len(response.GetPinPage().GetRecords()) + len(response.GetFetch().GetRecords())
	bytes := response.SizeVT() + records*recordOverhead
	if bytes <= freeReplyBytes {
		bytes = 0
	}
	r.store.replies.resize(&r.room, bytes)
}

// releaseRoom is for a request that has dropped its reply.
func (r *Request) releaseRoom() {
	r.room.used = 0
	r.store.replies.resize(&r.room, 0)
}

// Sent ends a request that has AwaitsSent. Its response must not be used afterwards.
func (r *Request) Sent() { r.releaseRoom() }

// opMeter takes room for an op while it runs. It implements collection.Meter.
type opMeter struct {
	request *Request
	key, op []byte
	// limit, if not zero, makes it end the op at so many bytes and take no room.
	limit int

	peak int    // zero while the op is small
	id   uint32 // in opSizes, set with peak
}

// Allow lets a small op pass, because each reader runs only one at a time.
func (m *opMeter) Allow(bytes int) error {
	if bytes <= max(m.peak, budget.FreeBytes) {
		return nil
	}
	r := m.request
	sizes, nowMs := &r.store.replies.sizes, r.store.config.Raft.Elapsed
	needed := bytes
	if m.peak == 0 {
		m.id = crc32.Update(crc32.ChecksumIEEE(m.key), crc32.IEEETable, m.op)
		needed = max(bytes, sizes.get(m.id, nowMs()))
	}
	m.peak = bytes
	if m.take(needed, bytes/8) {
		return nil
	}
	if needed == bytes {
		needed = guessOpSize(bytes)
		sizes.set(m.id, needed, nowMs())
	}
	r.room.wanted = r.room.used + needed
	return errNoRoom
}

// guessOpSize is what an op asks for that has found no room for so many bytes. A large one asks for
// the largest reply and its nodes at once: with smaller steps, many would run together and all start over.
func guessOpSize(bytes int) int {
	if bytes <= modestReplyBytes {
		return roomGrowth * bytes
	}
	return max(roomGrowth*bytes, 2*collection.MaxReply)
}

func (m *opMeter) take(bytes, ahead int) bool {
	if m.limit > 0 {
		return bytes <= m.limit
	}
	r := m.request
	total := r.room.used + bytes
	return r.holds(total) || r.store.replies.tryGrow(&r.room, total+ahead)
}

// finish follows an op that has run to its end.
func (m *opMeter) finish() {
	if s := m.request.store; m.peak > 0 {
		s.replies.sizes.set(m.id, m.peak, s.config.Raft.Elapsed())
	}
}

// opSizes remembers the room that large ops have lately needed. Hundreds of clients may wait for one
// collection, and each would otherwise read a part of it to learn the same. A wrong size costs only
// time.
type opSizes struct {
	mu    sync.Mutex
	slots [1024]opSize
}

type opSize struct {
	id      uint32
	bytes   int
	untilMs uint64
}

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
