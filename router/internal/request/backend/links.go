package backend

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// checkLinksEvery is how often the pool checks a direct connection that has failed. While it is broken, the pool
// tries to reach that store through another store.
const checkLinksEvery = 250 * time.Millisecond

// BrokenLink describes a failed direct connection from this router to a store. Either the network or the store itself
// may be down.
type BrokenLink struct {
	Store ident.StoreID
	Since time.Time
	Cause error
	// Via is the store that relays the calls, or 0 if they do not get through.
	Via ident.StoreID
}

// BrokenLinks lists the stores that this router cannot reach directly, in order of their IDs.
func (p *Pool) BrokenLinks() []BrokenLink {
	stores := *p.stores.Load()
	var links []BrokenLink
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		down := asDown(stores[id].directErr())
		r := stores[id].relay.Load()
		if down == nil || r == nil {
			continue
		}
		link := BrokenLink{Store: id, Since: r.since, Cause: down.Cause}
		if r.stream.Err() == nil {
			link.Via = ident.StoreID(r.via.Load())
		}
		links = append(links, link)
	}
	return links
}

// relay is a detour to a store that the router cannot reach directly. Another store forwards the stream.
//
// Such a detour usually exists. A majority of a shard's stores can reach its leader. If the router can reach a
// majority too, some store is in both majorities.
//
// Moving the leadership to a reachable store would be worse: it could help one router and cut off another.
type relay struct {
	stream *callstream.Stream
	since  time.Time
	// via is the ID of the store that forwards this stream. It is updated after each successful connection.
	via atomic.Uint64
	// tried is the store through which the relay last tried to reach its target. The next attempt picks another
	// store. Only the stream's goroutine uses the field.
	tried ident.StoreID
}

// watchLink opens a relayed stream to a store when the direct link breaks, and closes that stream when it is no
// longer needed. It runs until ctx ends.
func (p *Pool) watchLink(ctx context.Context, s *store) {
	defer s.closeRelay()
	for {
		if s.relay.Load() == nil {
			select {
			case <-s.down:
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-time.After(checkLinksEvery):
		case <-ctx.Done():
			return
		}
		err := s.directErr()
		r := s.relay.Load()
		switch {
		case r == nil && asDown(err) != nil:
			s.relay.Store(p.newRelay(s))
		case r != nil && err == nil && r.stream.Inflight() == 0:
			s.closeRelay()
			p.config.Log.Info("connected to the store again", "store", s.id, "addr", s.addr)
		}
	}
}

func (p *Pool) newRelay(s *store) *relay {
	r := &relay{since: time.Now()}
	config := p.config.streamConfig()
	config.Open = func(ctx context.Context) (callstream.Wire, error) { return p.openRelay(ctx, s, r) }
	// This stream reaches the store s through another store. Make calls fail at once instead of waiting for it to
	// connect. Most likely s is down, and its shards are electing new leaders. A failed call can be retried at those
	// leaders.
	config.ConnectWait = time.Nanosecond
	var err error
	r.stream, err = callstream.New(config)
	invariant.NoError(err, "backend: the limits of the direct streams are invalid for a relay")
	return r
}

// openRelay connects to the store s through another store. Each attempt tries the next store that the router can
// reach directly.
func (p *Pool) openRelay(ctx context.Context, s *store, r *relay) (callstream.Wire, error) {
	via := p.nextReachable(r.tried, s.id)
	if via == nil {
		return nil, errors.New("no other store is reachable")
	}
	r.tried = via.id
	caller := s.caller
	caller.Via = &hop.Relay{Address: via.addr, Target: s.id}
	wire, err := kvpb.NewShardsClient(caller).Serve(ctx)
	if err != nil {
		return nil, err
	}
	r.via.Store(uint64(via.id))
	// Log the detour through another store only if the direct connection is still down. When a store restarts, the
	// detour and the direct connection come up together. The message would then be misleading.
	if s.directErr() != nil {
		p.config.Log.Info("reaching the store through another one", "store", s.id, "addr", s.addr, "via", via.id)
	}
	return wire, nil
}

// nextReachable returns a store to which the router has a direct link, or nil. It searches in the order of IDs,
// starting at after+1 and wrapping around. It never returns the store given as the second argument.
func (p *Pool) nextReachable(after, except ident.StoreID) *store {
	stores := *p.stores.Load()
	ids := slices.Sorted(maps.Keys(stores))
	first, _ := slices.BinarySearch(ids, after+1)
	for _, id := range slices.Concat(ids[first:], ids[:first]) {
		if id != except && stores[id].directErr() == nil {
			return stores[id]
		}
	}
	return nil
}

func asDown(err error) *callstream.DownError {
	down, _ := errors.AsType[*callstream.DownError](err)
	return down
}
