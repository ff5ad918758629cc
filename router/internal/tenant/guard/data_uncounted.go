package guard

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// uncounted is an upper bound on what this router's writes have added since the data under a storage quota was last
// counted.
//
// The router cannot know whether a write adds bytes or replaces existing bytes, so it assumes that all bytes are new.
// Such an estimate cannot prove that the quota is exceeded. Instead, the router may admit a certain number of
// uncounted bytes, the allowance. When half of the allowance is used, a new count starts. When all is used, writes
// wait for that count, and are refused with BUSY only if the count does not end in time.
//
// A count is only sure to see the writes that ended before it began, so only those writes are subtracted afterwards.
type uncounted struct {
	mu      sync.Mutex
	room    uint64 // the bytes left under the limit at the last count; zero before the first
	bytes   uint64
	settled uint64 // the part of u.bytes that belongs to finished writes
	// lengths has an entry for each string that was written at an offset, under the keyHash of its key. The value is
	// the length that is already accounted for. Without this map, each SETBIT would count as adding its whole bitmap.
	lengths map[uint64]uint64
	// lengthsAt is when a count last replaced the map in the field lengths.
	lengthsAt time.Time
	// changed is closed when a write ends or the field room grows. It is nil until a waiting write needs the channel.
	changed chan struct{}
	// stalled is set when a write has timed out waiting on u.changed. Later writes then do not wait.
	stalled bool
}

// Growth sums up the keys and bytes that some writes may add. The zero value is empty.
type Growth struct {
	keys    uint64
	bytes   uint64
	offsets map[uint64]uint64 // the highest offset written in each string, by keyHash
}

// Add adds the writes of a request.
func (g *Growth) Add(r *kvpb.Request, move Move) {
	for w := range request.GrowingWrites(r) {
		if w.Growth() == write.AddsKeys {
			g.keys++
		}
		if move != NoMove {
			g.bytes += uint64(len(w.Key))
			continue
		}
		g.bytes += uint64(w.MaxAdded())
		if w.Offset() == 0 {
			continue
		}
		if g.offsets == nil {
			g.offsets = map[uint64]uint64{}
		}
		hash := keyHash(w.Key)
		g.offsets[hash] = max(g.offsets[hash], uint64(w.Offset()))
	}
}

// AddDeliveries adds the growth that only the response shows: the stream entries that a read has made pending in
// a consumer group.
func (g *Growth) AddDeliveries(r *kvpb.Request, response *kvpb.Response) {
	g.bytes += uint64(request.AddedByDeliveries(r, response))
}

// keySeed is random, so that clients cannot construct keys whose hashes collide.
var keySeed = maphash.MakeSeed()

func keyHash(key []byte) uint64 { return maphash.Bytes(keySeed, key) }

// Reservation holds the quota that is reserved for the data which writes in flight may add. A nil Reservation is
// empty.
type Reservation struct {
	caller *Caller
	parts  []reservedPart
	cache  cacheReservation
}

type reservedPart struct {
	quota *dataQuota
	bytes uint64
}

// LimitsStorage reports whether the caller had a storage quota at its last check, or was in a cache with any
// limit on its data. It does not block.
func (c *Caller) LimitsStorage() bool {
	return slices.ContainsFunc(c.accounts(), (*account).limitsStorage)
}

func (a *account) limitsStorage() bool {
	return a.data != nil && (a.data.limit.bytes > 0 || a.data.cache != nil)
}

// ReserveFor is like Reserve, but for a single request. Unlike Reserve, it may also wait for other writes in flight
// to end.
func (c *Caller) ReserveFor(action string, r *kvpb.Request, w *Wait) (*Reservation, *kvpb.ErrorDetail) {
	if !c.LimitsStorage() {
		return nil, nil
	}
	var g Growth
	g.Add(r, NoMove)
	reservation, waited, d := c.reserve(action, &g, true, w)
	if d == nil && waited { // Check again after a wait, because a new count may have shown that the quota is reached.
		d = c.AuthorizePart(action, r, Part{Wait: w})
	}
	if d != nil {
		reservation.Settle()
		return nil, d
	}
	return reservation, nil
}

// Reserve reserves quota for the writes that a job is about to send, or refuses them with BUSY. The caller must
// settle the reservation when the writes have ended.
//
// Reserve may wait for the quota's data to be counted. It never waits for other reservations, because they may belong
// to jobs in the same commit, which cannot end before this job.
func (c *Caller) Reserve(action string, g *Growth, w *Wait) (*Reservation, *kvpb.ErrorDetail) {
	reservation, _, d := c.reserve(action, g, false, w)
	return reservation, d
}

func (c *Caller) reserve(action string, g *Growth, isRequest bool, w *Wait) (_ *Reservation, waited bool, _ *kvpb.ErrorDetail) {
	if g.bytes == 0 {
		return nil, false, nil
	}
	v, r := c.view.Load(), &Reservation{caller: c}
	for _, a := range c.accounts() {
		if !a.limitsStorage() {
			continue
		}
		if a.data.cache != nil {
			switch d := r.reserveInCache(a, g, !isRequest, w); {
			case d == ErrMustWait:
				return nil, false, d
			case d != nil:
				return nil, true, check{view: v, caller: c, action: action}.overQuota(a, causeUncounted, "", d)
			}
			// A cache's quota can refuse the write only if the cache has no key left to evict.
			waited = waited || a.data.cache.exhausted.Load()
			continue
		}
		routers := uint64(c.guard.routers.Load())
		bytes, ok := a.data.reserve(g, routers)
		if !ok && w == NoWait {
			r.Settle()
			return nil, false, ErrMustWait
		}
		if !ok {
			waited = true
			bytes, ok = a.data.awaitAllowance(g, routers, isRequest, w)
		}
		if !ok {
			r.Settle()
			d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s writes faster than this router can count its quota of %d stored bytes: try again, or raise the quota",
				a.owner, a.data.limit.bytes)
			d.RetryAfterMs = uint32(countRetryAfter.Milliseconds())
			return nil, waited, check{view: v, caller: c, action: action}.overQuota(a, causeUncounted, "", d)
		}
		r.parts = append(r.parts, reservedPart{a.data, bytes})
	}
	return r, waited, nil
}

// AddDeliveries adds the growth that only the response shows: the stream entries that a read has made pending in a
// consumer group. It must be called before Settle.
func (r *Reservation) AddDeliveries(req *kvpb.Request, response *kvpb.Response) {
	if r == nil {
		return
	}
	bytes := uint64(request.AddedByDeliveries(req, response))
	if bytes == 0 {
		return
	}
	r.cache.growth.bytes += bytes
	for i := range r.parts {
		p := &r.parts[i]
		p.bytes += bytes
		p.quota.addUnasked(bytes, uint64(r.caller.guard.routers.Load()))
	}
}

// Settle says that the writes have ended, with or without effect. Further calls do nothing.
func (r *Reservation) Settle() {
	if r == nil {
		return
	}
	for _, p := range r.parts {
		p.quota.uncounted.settle(p.bytes)
	}
	r.parts = nil
	r.cache.settle(uint64(r.caller.guard.routers.Load()))
}

// awaitAllowance retries q.reserve after each count of the quota's data, for at most maxCountWait. It refuses a job,
// such as a script, if a count reaches the quota meanwhile. The job's writes were checked against the older count, so
// the job must run again.
func (q *dataQuota) awaitAllowance(g *Growth, routers uint64, isRequest bool, w *Wait) (bytes uint64, ok bool) {
	_, wasFull := q.reaches(q.limit)
	limit := time.Now().Add(maxCountWait)
	for goesOn := true; ; {
		if _, isFull := q.reaches(q.limit); isFull && !wasFull && !isRequest {
			return 0, false
		}
		settled, changed := q.uncounted.progress()
		if bytes, ok = q.reserve(g, routers); ok || !goesOn {
			return bytes, ok
		}
		switch {
		case settled:
			goesOn = q.rounds.await(w, time.Time{}, limit)
		case !isRequest || changed == nil:
			return 0, false
		default:
			if goesOn = w.receive(changed, limit); !goesOn && !time.Now().Before(limit) {
				q.uncounted.stall(changed)
			}
		}
	}
}

// reserve admits writes of any size while some of the allowance for uncounted bytes is left. It returns the bytes
// that it has reserved.
func (q *dataQuota) reserve(g *Growth, routers uint64) (bytes uint64, ok bool) {
	u := &q.uncounted
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.bytes < q.allowance(routers) {
		bytes, ok = g.bytes+u.extend(g.offsets), true
	}
	q.add(bytes, routers)
	return bytes, ok
}

func (q *dataQuota) addUnasked(bytes, routers uint64) {
	q.uncounted.mu.Lock()
	defer q.uncounted.mu.Unlock()
	q.add(bytes, routers)
}

// add records bytes that no count has included yet, and asks for a count once they reach half of q.allowance. The
// caller must hold the lock.
func (q *dataQuota) add(bytes, routers uint64) {
	u := &q.uncounted
	u.bytes += bytes
	if u.bytes >= q.allowance(routers)/2 {
		q.rounds.needed.raise()
	}
}

// allowance returns the bytes that this router may admit between two counts. The caller must hold the lock.
func (q *dataQuota) allowance(routers uint64) uint64 {
	return max(1, max(q.limit.bytes/allowancePart, min(q.uncounted.room, maxTrustedRoom))/routers)
}

// extend returns by how many bytes the given offsets exceed the known lengths of their strings. It stores those
// offsets as the new lengths. The caller must hold the lock.
func (u *uncounted) extend(offsets map[uint64]uint64) (bytes uint64) {
	for hash, offset := range offsets {
		length, known := u.lengths[hash]
		if offset <= length {
			continue
		}
		bytes += offset - length
		if !known && len(u.lengths) >= maxLengths {
			clear(u.lengths)
		}
		u.lengths[hash] = offset
	}
	return bytes
}

func (u *uncounted) settle(bytes uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.settled += bytes
	u.wake()
}

// progress reports whether some uncounted writes have ended, so that a count would free a part of the allowance. It
// also returns u.changed for the caller to wait on, or nil while u.stalled is set.
func (u *uncounted) progress() (settled bool, changed <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stalled {
		return u.settled > 0, nil
	}
	if u.changed == nil {
		u.changed = make(chan struct{})
	}
	return u.settled > 0, u.changed
}

// stall records that a wait on the channel returned by u.progress has timed out. It does nothing if that channel has
// been closed meanwhile.
func (u *uncounted) stall(awaited <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.changed == awaited {
		u.stalled = true
	}
}

// wake wakes the writes that wait on u.changed, and clears u.stalled. The caller must hold the lock.
func (u *uncounted) wake() {
	if u.changed != nil {
		close(u.changed)
	}
	u.changed, u.stalled = nil, false
}

// countMark collects the updates that a count applies to dataQuota.uncounted when the count ends.
type countMark struct {
	room, settled uint64
	scanned       bool
	// lengths has the keys of uncounted.lengths, with the bytes that the count has found for them.
	lengths map[uint64]uint64
}

func (u *uncounted) beginCount() *countMark {
	u.mu.Lock()
	defer u.mu.Unlock()
	m := &countMark{room: u.room, settled: u.settled, lengths: map[uint64]uint64{}}
	for hash := range u.lengths {
		m.lengths[hash] = 0
	}
	return m
}

func (m *countMark) see(key []byte, bytes uint64) {
	if len(m.lengths) == 0 {
		return
	}
	hash := keyHash(key)
	if _, known := m.lengths[hash]; known {
		m.lengths[hash] = bytes
	}
}

func (u *uncounted) endCount(m *countMark) {
	maps.DeleteFunc(m.lengths, func(_, bytes uint64) bool { return bytes == 0 })
	u.mu.Lock()
	defer u.mu.Unlock()
	if m.room > u.room {
		u.wake()
	}
	u.room = m.room
	// Only a scan finds the lengths of strings. After a read of counters, keep the known lengths until
	// countInterval has passed.
	if m.scanned || time.Since(u.lengthsAt) >= countInterval {
		u.lengths, u.lengthsAt = m.lengths, time.Now()
	}
	u.bytes -= m.settled
	u.settled -= m.settled
}
