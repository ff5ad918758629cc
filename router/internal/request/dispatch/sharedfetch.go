package dispatch

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/request"
)

// getQueue combines the gets that start together, such as those of pipelines, into one Fetch request for each shard.
//
// Each get remains a flight, with its own permissions, quotas, metrics and deadline. Only its first attempt is
// shared. The Fetch is sent after all its gets have arrived, so each get is linearizable.
//
// A get uses the Fetch's result only if that is a whole string, or shows that the key is absent. In any other case
// the get is sent again by itself, so that it receives only its own errors. A Fetch is as slow as its slowest key,
// which may be locked or on disk. It therefore has a short timeout, and after a failure gets are sent singly for a
// while.
//
// With 64 connections and pipelines of 16 over 16 shards, sharing cuts the CPU time of a GET to 0.85 (median of nine
// paired runs).
type getQueue struct {
	always      bool // a copy of Config.AlwaysShareGets
	pausedUntil atomic.Pointer[time.Time]

	mu      sync.Mutex
	byRoute map[*routes.Route][]*flight // the queued gets; nil unless a goroutine is about to send them
	count   int
}

// add takes ownership of a flight whose first attempt is ready, if the flight may share a Fetch. It reports whether
// it has done so.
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
	if q.byRoute == nil {
		q.byRoute = map[*routes.Route][]*flight{}
		go q.sendAll(f.dispatcher)
	}
	q.byRoute[f.attempts.Route] = append(q.byRoute[f.attempts.Route], f)
	q.count++
	return true
}

func (f *flight) mayShareFetch() bool {
	get := f.req.GetGet()
	return f.getsString() && get.Stale == nil && !get.OmitValue && !get.WithHead && !get.Unconfirmed && !get.NoTouch &&
		f.attempts.Count == 1 && !f.waiting && f.call.Request.StandbyEpoch == 0 && f.deadline.Sub(f.began) >= minTimeToShare
}

func (q *getQueue) sendAll(d *Dispatcher) {
	callstream.Gather(q.length)
	q.mu.Lock()
	byRoute := q.byRoute
	q.byRoute, q.count = nil, 0
	q.mu.Unlock()
	for _, all := range byRoute {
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

// sharedFetch is one Fetch request that serves as the first attempt of several gets to one shard. It owns the flights
// of those gets.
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
	c.Deadline, c.Owner = time.Now().Add(sharedFetchTime), s
	if err := d.pool.Send(a.Store, d.cache.Table().Addr(a.Store), c); err != nil {
		s.fail()
	}
}

// Settled gives each get its record.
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
			s.pause() // stop sharing for a while, or each such large value would be read twice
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

// sendAlone sends a get by itself, although the getQueue had accepted the get for a shared Fetch.
func (f *flight) sendAlone() { f.queue(f.dispatcher.cache.Table(), &f.call) }

// responseToGet wraps a record of a Fetch as the response to a get, with a single allocation.
func responseToGet(got *kvpb.GetResponse, tookUs uint32) *kvpb.Response {
	var a struct {
		response kvpb.Response
		oneof    kvpb.Response_Get
	}
	a.oneof.Get = got
	a.response.Answer, a.response.TookUs = &a.oneof, tookUs
	return &a.response
}
