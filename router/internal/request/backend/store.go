package backend

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/hop"
)

// store is the connections to one store at one address.
type store struct {
	id      ident.StoreID
	addr    string
	caller  hop.Caller
	streams []*callstream.Stream  // the streams that connect directly, without a relay
	relay   atomic.Pointer[relay] // the path through another store, or nil; set by Pool.watchLink

	stopWatching context.CancelFunc
	watching     sync.WaitGroup
}

func (p *Pool) newStore(id ident.StoreID, addr string) (*store, error) {
	ctx, cancel := context.WithCancel(context.Background())
	s := &store{id: id, addr: addr, stopWatching: cancel}
	s.caller = hop.Caller{Address: addr, Credentials: p.config.Credentials, Cluster: p.config.Cluster(), Dial: p.config.Dial}
	for range p.config.Streams {
		config := p.config.streamConfig()
		config.Open = func(ctx context.Context) (callstream.Wire, error) { return s.open(ctx, p.config.Local) }
		config.MaxBackoff = callstream.MaxRedial
		config.Log = p.config.Log.With("store", id, "addr", addr)
		stream, err := callstream.New(config)
		if err != nil {
			s.close()
			return nil, err
		}
		s.streams = append(s.streams, stream)
	}
	s.watching.Go(func() { p.watchLink(ctx, s) })
	return s, nil
}

func (s *store) send(c *callstream.Call) error {
	// Choose the stream by shard, so that the calls for one shard can be batched into the same messages.
	err := s.streams[c.Request.Target.GetShard()%uint64(len(s.streams))].Send(c)
	if relayed := s.fallback(err); relayed != nil {
		return relayed.Send(c)
	}
	return err
}

func (s *store) flush() {
	for _, stream := range s.streams {
		stream.Flush()
	}
	if r := s.relay.Load(); r != nil {
		r.stream.Flush()
	}
}

// err returns nil if the store can be reached, directly or through another store. Otherwise it returns the error of
// the direct connection.
func (s *store) err() error {
	err := s.directErr()
	if s.fallback(err) != nil {
		return nil
	}
	return err
}

func (s *store) directErr() error {
	for _, stream := range s.streams {
		if err := stream.Err(); err != nil {
			return err
		}
	}
	return nil
}

// fallback returns the stream that reaches s through another store. It returns nil unless that stream is connected
// and the given error says that the direct connection is down.
func (s *store) fallback(direct error) *callstream.Stream {
	r := s.relay.Load()
	if r == nil || asDown(direct) == nil || r.stream.Err() != nil {
		return nil
	}
	return r.stream
}

func (s *store) closeRelay() {
	if r := s.relay.Swap(nil); r != nil {
		r.stream.Close()
	}
}

func (s *store) close() {
	s.stopWatching()
	s.watching.Wait()
	for _, stream := range s.streams {
		stream.Close()
	}
}
