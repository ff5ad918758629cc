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

	byShard  sync.Map // the stream of each shard that has been called, if there are several streams
	rotation atomic.Uint64

	down         chan struct{} // wakes Pool.watchLink after a failure of a direct stream
	stopWatching context.CancelFunc
	watching     sync.WaitGroup
}

func (p *Pool) newStore(id ident.StoreID, addr string) (*store, error) {
	ctx, cancel := context.WithCancel(context.Background())
	s := &store{id: id, addr: addr, down: make(chan struct{}, 1), stopWatching: cancel}
	s.caller = hop.Caller{Address: addr, Credentials: p.config.Credentials, Cluster: p.config.Cluster(), Dial: p.config.Dial}
	for range p.config.Streams {
		config := p.config.streamConfig()
		config.Open = func(ctx context.Context) (callstream.Wire, error) { return s.open(ctx, p.config.Local) }
		config.Down = s.noteDown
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

func (s *store) noteDown() {
	select {
	case s.down <- struct{}{}:
	default:
	}
}

func (s *store) send(c *callstream.Call) error {
	err := s.streamOf(c.Request.Target.GetShard()).Send(c)
	if relayed := s.fallback(err); relayed != nil {
		return relayed.Send(c)
	}
	return err
}

// streamOf returns the same stream for all calls of a shard, so that they can share messages. The shards take turns
// in the order of their first calls, because their IDs on one store often have the same remainder.
func (s *store) streamOf(shard uint64) *callstream.Stream {
	if len(s.streams) == 1 {
		return s.streams[0]
	}
	chosen, ok := s.byShard.Load(shard)
	if !ok {
		chosen, _ = s.byShard.LoadOrStore(shard, s.streams[s.rotation.Add(1)%uint64(len(s.streams))])
	}
	return chosen.(*callstream.Stream)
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
// the direct connection, dated from the failure of the relay if that has worked.
func (s *store) err() error {
	err := s.directErr()
	if s.fallback(err) != nil {
		return nil
	}
	if direct, r := asDown(err), s.relay.Load(); direct != nil && r != nil {
		if relayed := asDown(r.stream.Err()); relayed != nil && r.via.Load() != 0 {
			return &callstream.DownError{Since: relayed.Since, Cause: direct.Cause}
		}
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
