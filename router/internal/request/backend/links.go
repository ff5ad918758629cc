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

// checkLinksEvery bounds how long after the loss of a connection the search for a relay begins.
const checkLinksEvery = 250 * time.Millisecond

// BrokenLink is a store to which the router has no direct connection. The store may be down.
type BrokenLink struct {
	Store ident.StoreID
	Since time.Time
	Cause error
	// Via is the store that relays the calls, or 0 if they do not get through.
	Via ident.StoreID
}

// BrokenLinks returns the broken links, ordered by store.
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

// relay is a stream to a store through any other store. It exists while the direct link is broken.
//
// A majority of a shard's stores can reach its leader. If the router can reach a majority too, some store is in both
// majorities and can relay. Moving the leader instead could help one router and cut off another.
type relay struct {
	stream *callstream.Stream
	since  time.Time
	via    atomic.Uint64 // the relaying store of the last connection that succeeded
	tried  ident.StoreID // the relaying store of the last attempt; owned by the stream's goroutine
}

// watchLink opens a relayed stream to a store when the direct link breaks, and closes that stream when it is no
// longer needed. It runs until ctx ends.
func (p *Pool) watchLink(ctx context.Context, s *store) {
	defer s.closeRelay()
	tick := time.NewTicker(checkLinksEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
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
	// Calls must not wait for the relay to connect. The store is most likely down, and its shards are electing
	// other leaders.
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
	if s.directErr() != nil { // when a store starts, the relay and the direct link connect at about the same time
		p.config.Log.Info("reaching the store through another one", "store", s.id, "addr", s.addr, "via", via.id)
	}
	return wire, nil
}

// nextReachable returns the next store to which the router has a direct link. It searches in the order of IDs, starts
// behind the first argument, wraps around, and skips the second argument.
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

// asDown returns nil unless err says that there is no connection.
func asDown(err error) *callstream.DownError {
	down, _ := errors.AsType[*callstream.DownError](err)
	return down
}
