package guard

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// uncounted is an upper bound on the bytes that this router has written since a storage quota's usage was last
// measured.
//
// The router cannot know whether a write adds bytes or replaces existing bytes, so it assumes that all bytes are new.
// This overestimate is used only to decide when to measure again, and never to declare the quota full.
//
// The router may write a certain number of bytes between two measurements, the allowance. When half of it is used, a
// new measurement starts. When all of it is used, writes wait for that measurement, and get BUSY if it takes too
// long.
//
// After a measurement, only the writes that had ended before it began are subtracted from the bound. The measurement
// may have missed the others.
type uncounted struct {
	mu    sync.Mutex
	room  uint64 // the quota's free bytes as last measured; zero at first, and after a failed measurement
	bytes uint64
	// settled is the part of "bytes" that comes from finished writes. The next measurement will include those writes.
	settled uint64
	// lengths remembers how much of a string has already been counted against the quota, for strings that SETBIT or
	// SETRANGE has written. It is indexed by the hash of the key (keyHash). Without this map, each SETBIT would count
	// as adding its whole bitmap.
	lengths map[uint64]uint64
	// lengthsAt is when the map "lengths" was last replaced or cleared. endCount uses it to avoid clearing the map
	// too often.
	lengthsAt time.Time
	// changed wakes the writes that wait for quota. It is closed when another write ends, or a measurement finds more
	// free space. It is nil until a write needs to wait.
	changed chan struct{}
	// stalled is set if a write has timed out waiting for quota that running writes have reserved. Later writes then
	// fail without waiting. The flag is cleared when a running write ends or the quota gains free space.
	stalled bool
}

// Growth sums up the keys and bytes that some writes may add. The zero value is empty.
type Growth struct {
	keys  uint64
	bytes uint64
	// offsets maps the hash of a key (keyHash) to the highest offset at which SETBIT or SETRANGE writes to its
	// string.
	offsets map[uint64]uint64
	// renames is set if a string may have moved away from its key. The next write at an offset there pads a new one.
	renames bool
}

// Add counts the keys and bytes that the writes of a request may add.
func (g *Growth) Add(r *kvpb.Request, move Move) {
	for w := range request.GrowingWrites(r) {
		if w.Growth() == write.AddsKeys {
			g.keys++
		}
		if move != NoMove {
			g.addMove(w)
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

func (g *Growth) addMove(w *write.Write) {
	g.bytes += uint64(len(w.Key))
	if w.Op == command.Collection && slices.Contains([]collection.Type{collection.List, collection.Set}, collection.CodeOf(w.Value).Type()) {
		return // Queues move their elements all the time.
	}
	for _, offset := range g.offsets {
		g.bytes += offset
	}
	g.offsets, g.renames = nil, true
}

// AddSparse is like Add for a request that edits a bitmap, which stores no zeros before the offset.
func (g *Growth) AddSparse(r *kvpb.Request) {
	for w := range request.GrowingWrites(r) {
		g.bytes += uint64(w.MaxAdded())
	}
}

// AddDeliveries counts the bytes that a read such as XREADGROUP has added to a consumer group's pending entries. Only
// the response shows how many entries there are.
func (g *Growth) AddDeliveries(r *kvpb.Request, response *kvpb.Response) {
	g.bytes += uint64(request.AddedByDeliveries(r, response))
}

// keySeed is random, so that clients cannot construct keys whose hashes collide.
var keySeed = maphash.MakeSeed()

func keyHash(key []byte) uint64 { return maphash.Bytes(keySeed, key) }

// Reservation is the quota that is set aside for some writes while they are in flight. A nil Reservation is empty.
type Reservation struct {
	caller *Caller
	parts  []reservedPart
	cache  cacheReservation
}

type reservedPart struct {
	quota *dataQuota
	bytes uint64
}

// LimitsStorage reports whether the caller must reserve quota before it writes. That is the case if a storage quota
// applies to the caller, or if the caller's namespace evicts keys to stay within a limit. LimitsStorage uses the
// cached result of the last permission check, and so does not block.
func (c *Caller) LimitsStorage() bool {
	return slices.ContainsFunc(c.accounts(), (*account).limitsStorage)
}

func (a *account) limitsStorage() bool {
	return a.data != nil && (a.data.limit.bytes > 0 || a.data.cache != nil)
}

// ReserveFor reserves quota for the data that one request may add, or refuses the request. It may wait for other
// writes to end. Jobs must use Reserve instead, because jobs that share a commit could deadlock in such a wait.
func (c *Caller) ReserveFor(action string, r *kvpb.Request, w *Wait) (*Reservation, *kvpb.ErrorDetail) {
	if !c.LimitsStorage() {
		return nil, nil
	}
	var g Growth
	g.Add(r, NoMove)
	reservation, waited, d := c.reserve(action, &g, true, w)
	// If c.reserve had to wait, the quota's usage may have been measured again in that time. The quota may now be
	// full, so repeat the request's quota check.
	if d == nil && waited {
		d = c.AuthorizePart(action, r, Part{Wait: w})
	}
	if d != nil {
		reservation.Settle()
		return nil, d
	}
	return reservation, nil
}

// Reserve reserves quota for the writes that a job is about to send, or refuses them with BUSY. The caller must call
// Settle on the result when the writes have ended.
//
// Reserve may wait for the quota's usage to be measured again. It never waits for other writes to end. Those writes
// may belong to jobs in the same commit, so waiting for them could deadlock.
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
			// If the namespace has no key left to evict, its quota may be full. Set "waited" in that case, even
			// without a wait, because this result makes the caller check the quota again.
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

// AddDeliveries reserves more storage quota after a read such as XREADGROUP. Such a read adds pending entries to a
// consumer group, and only its response shows how many. Call AddDeliveries before ending the reservation with Settle.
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

// Correct replaces an upper bound by the bytes that the write has stored. Call it before Settle.
func (r *Reservation) Correct(bytes uint64) {
	if r == nil {
		return
	}
	for i := range r.parts {
		p := &r.parts[i]
		p.quota.correct(p.bytes, bytes, uint64(r.caller.guard.routers.Load()))
		p.bytes = bytes
	}
}

// Settle ends the reservation. Call it when its writes have ended, whether or not they took effect. The next
// measurement of the quota's usage then replaces the reserved amount. Further calls do nothing.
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

// A router may write only a limited number of bytes between two measurements of a quota's usage: its allowance.
// awaitAllowance is called when the allowance is used up. It waits up to maxCountWait for a new measurement, and then
// reserves quota for the writes.
//
// The new measurement may show that the quota has become full. If the writes belong to a job, awaitAllowance then
// returns false. The job must run again, because its writes were checked against the older usage.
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

// reserve sets aside quota for some writes, and returns the reserved bytes. It fails if this router has used up its
// allowance. If any allowance is left, it accepts writes of any size.
func (q *dataQuota) reserve(g *Growth, routers uint64) (bytes uint64, ok bool) {
	u := &q.uncounted
	u.mu.Lock()
	defer u.mu.Unlock()
	if g.renames {
		clear(u.lengths)
	}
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

func (q *dataQuota) correct(reserved, stored, routers uint64) {
	q.uncounted.mu.Lock()
	defer q.uncounted.mu.Unlock()
	q.uncounted.bytes -= reserved
	q.add(stored, routers)
}

// add counts bytes against the router's allowance. Once half of the allowance is used, add requests a new measurement.
// The caller must hold the lock.
func (q *dataQuota) add(bytes, routers uint64) {
	u := &q.uncounted
	u.bytes += bytes
	if u.bytes >= q.allowance(routers)/2 {
		q.rounds.needed.raise()
	}
}

// allowance returns how many bytes this router may write between two measurements. The caller must hold the lock.
func (q *dataQuota) allowance(routers uint64) uint64 {
	return max(1, max(q.limit.bytes/allowancePart, min(q.uncounted.room, maxTrustedRoom))/routers)
}

// extend returns the number of bytes that commands such as SETRANGE may add by writing beyond the known ends of
// strings. "offsets" maps the hash of each key to the highest offset written. extend remembers those offsets as the
// strings' new lengths. The caller must hold the lock.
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

// progress tells a write what to wait for when the router's allowance is used up. A measurement frees only the share of
// finished writes.
//   - If "settled" is true, some writes have finished, so wait for a measurement.
//   - Otherwise wait on "changed" for a write to finish. A nil channel means that another write has already waited in
//     vain.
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

// stall records that a write has timed out waiting for quota that running writes have reserved. Later writes then
// fail without waiting, until a running write ends or the quota gains free space.
//
// The argument is the channel that the write waited on. If that channel has been closed meanwhile, stall does
// nothing.
func (u *uncounted) stall(awaited <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.changed == awaited {
		u.stalled = true
	}
}

// wake makes the writes that wait for quota try again. It also clears u.stalled, so that later writes may wait again
// instead of failing at once. The caller must hold the lock.
func (u *uncounted) wake() {
	if u.changed != nil {
		close(u.changed)
	}
	u.changed, u.stalled = nil, false
}

// countMark holds the state of one running measurement of a quota's usage. "room" is the free space that the
// measurement finds. "settled" counts the bytes of the writes that ended before the measurement began. Together they
// determine how much may be written before the next measurement.
type countMark struct {
	room, settled uint64
	scanned       bool
	// lengths holds the actual lengths of strings, as found by a scan and indexed by the hash of the key. When the scan
	// ends, this map replaces uncounted.lengths.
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
	// Replace the remembered string lengths.
	//
	// If this measurement did not scan the keys, m.lengths is empty. The next SETBIT then counts its whole bitmap as
	// new. To keep that rare, clear the lengths at most once per countInterval.
	if m.scanned || time.Since(u.lengthsAt) >= countInterval {
		u.lengths, u.lengthsAt = m.lengths, time.Now()
	}
	u.bytes -= m.settled
	u.settled -= m.settled
}
