package dispatch

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/request"
)

// getQueue combines simultaneous Get requests, such as those of a pipeline, into one Fetch request for each shard and tenant.
//
// Each Get keeps its own permissions, quotas, metrics and deadline. Only its first attempt is shared. The Fetch is
// sent after all its Gets have arrived, so each Get is linearizable.
//
// A Get is done if the Fetch returns its complete string value, or shows that its key is absent. Otherwise the Get is
// resent alone, so that it never fails with another key's error.
//
// A Fetch has a short timeout, because one key that is locked or on disk delays all the others. If a Fetch fails,
// combining stops for a while.
//
// Combining cuts the CPU time of a GET by 15%. That is the median of nine paired runs with 64 connections, 16
// commands per pipeline and 16 shards.
type getQueue struct {
	always      bool // combine gets even under low load or after a failure (Config.AlwaysShareGets)
	pausedUntil atomic.Pointer[time.Time]

	mu      sync.Mutex
	byGroup map[getGroup][]*flight // the queued gets; nil unless a goroutine is about to send them
	count   int
}

// getGroup names the gets that may share a Fetch. A slow key thus delays only its own tenant, and the store knows whose work it is.
type getGroup struct {
	route  *routes.Route
	tenant work.Tenant
}

// add queues a get, so that its first attempt is combined with other gets into one Fetch request. If it returns true,
// the queue owns f. Otherwise the caller must send the request itself.
func (q *getQueue) add(f *flight, table *routes.Table) bool {
	busy := q.always || f.dispatcher.Inflight() >= int64(max(fewRequests, minSharedGets*len(table.Routes())))
	if !busy || !f.mayShareFetch() {
		return false
	}
	if until := q.pausedUntil.Load(); until != nil && f.began.Before(*until) && !q.always {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.byGroup == nil {
		q.byGroup = map[getGroup][]*flight{}
		go q.sendAll(f.dispatcher)
	}
	group := getGroup{f.attempts.Route, f.tenant}
	q.byGroup[group] = append(q.byGroup[group], f)
	q.count++
	return true
}

func (f *flight) mayShareFetch() bool {
	get := f.req.GetGet()
	return f.getsString() && get.Stale == nil && !get.OmitValue && !get.WithHead && !get.WithChunks && !get.Unconfirmed && !get.NoTouch &&
		f.attempts.Count == 1 && !f.waiting && f.call.Request.StandbyEpoch == 0 && f.freezeID == 0 && f.deadline.Sub(f.began) >= minTimeToShare
}

func (q *getQueue) sendAll(d *Dispatcher) {
	callstream.Gather(q.length)
	q.mu.Lock()
	byGroup := q.byGroup
	q.byGroup, q.count = nil, 0
	q.mu.Unlock()
	for _, all := range byGroup {
		for gets := range slices.Chunk(all, maxSharedGets) {
			if len(gets) == 1 {
				gets[0].sendAlone()
			} else {
				(&sharedFetch{dispatcher: d, gets: gets}).send()
			}
		}
	}
}

func (q *getQueue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// sharedFetch is one Fetch request that serves as the first attempt of several gets to one shard. No other code may
// touch those gets until the Fetch has ended.
type sharedFetch struct {
	dispatcher *Dispatcher
	gets       []*flight
	call       callstream.Call
}

func (s *sharedFetch) send() {
	fetch := &kvpb.FetchRequest{Keys: make([][]byte, len(s.gets)), MaxBytes: LargeValueBytes}
	for i, f := range s.gets {
		fetch.Keys[i] = f.req.GetGet().Key
	}
	d, c, a := s.dispatcher, &s.call, &s.gets[0].attempts
	c.Request.Target, c.Request.Call = a.Route.Target, &kvpb.Request_Fetch{Fetch: fetch}
	c.Tenant, c.Request.UserSum = s.gets[0].tenant, s.gets[0].tenant.User
	c.Deadline, c.Owner = time.Now().Add(sharedFetchTime), s
	if err := d.pool.Send(a.Store, d.cache.Table().Addr(a.Store), c); err != nil {
		s.fail()
	}
}

// Settled handles the result of the Fetch request. It answers each get from the result, or sends that get again by
// itself.
func (s *sharedFetch) Settled(c *callstream.Call) {
	if c.Fate != callstream.Answered || !request.Matches(&c.Request, c.Response) {
		s.fail()
		return
	}
	for i, got := range c.Response.GetFetch().Records {
		f := s.gets[i]
		switch {
		case got.Type != kvpb.ValueType_VALUE_TYPE_STRING:
			f.sendAlone()
		case got.Length > uint64(len(got.Value)):
			// The value was too large for the Fetch, and must be read again. Stop combining gets for a while, so that
			// further large values are not read twice.
			s.pause()
			f.sendAlone()
		default:
			f.call.Fate, f.call.Response = callstream.Answered, responseToGet(got, c.Response.TookUs)
			f.call.SentAt, f.call.AnsweredAt = c.SentAt, c.AnsweredAt
			f.Settled(&f.call)
		}
	}
}

func (s *sharedFetch) fail() {
	s.pause()
	for _, f := range s.gets {
		f.sendAlone()
	}
}

func (s *sharedFetch) pause() {
	until := time.Now().Add(sharingPause)
	s.dispatcher.gets.pausedUntil.Store(&until)
}

func (f *flight) sendAlone() { f.queue(f.dispatcher.cache.Table(), &f.call) }

// responseToGet wraps a record of a Fetch as the response to a get, with a single allocation.
func responseToGet(got *kvpb.GetResponse, tookUs uint32) *kvpb.Response {
	var a struct {
		response kvpb.Response
		oneof    kvpb.Response_Get
	}
	a.oneof.Get = got
	a.response.Answer, a.response.TookUs = &a.oneof, tookUs
	// The store has reported only the sum for all gets. As there, a small value is no extra work.
	if extra := work.Bytes(len(got.Value)); extra >= work.Request {
		a.response.Work = uint32(extra)
	}
	return &a.response
}
