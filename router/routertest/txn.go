package routertest

import (
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// OpenTxns counts the transaction state that the shards still hold. The first result is the number of prepared
// transactions, summed over all shards. The second is the number of stored commit decisions.
func (c *Cluster) OpenTxns() (parts, commits int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.shards {
		if s.children == nil {
			counts := s.data.Txns().Counts()
			parts += counts.Parts
			commits += counts.Commits
		}
	}
	return parts, commits
}

// ListAbandoned makes each leader report all its open transactions to the routers as abandoned, however young they
// are (X9).
func (c *Cluster) ListAbandoned() {
	for _, id := range c.Shards() {
		c.mu.Lock()
		s := c.shards[id]
		leader, list := s.leader, s.data.Do(&kvpb.Request{Call: &kvpb.Request_OpenTxns{OpenTxns: &kvpb.OpenTxnsRequest{}}})
		c.mu.Unlock()
		if leader != 0 && len(list.GetOpenTxns().GetTxns()) > 0 {
			c.Stores[leader-1].notify(list)
		}
	}
}

// drain waits until a shard has no prepared transaction, and makes the shard refuse to prepare new transactions
// meanwhile (X11). The caller holds the lock.
func (c *Cluster) drain(s *shard) {
	s.draining = true
	for s.data.Txns().Locked() {
		c.mu.Unlock()
		c.ListAbandoned()
		time.Sleep(time.Millisecond)
		c.mu.Lock()
	}
	s.draining = false
}

// track adds a router's stream to those that get the store's unsolicited responses (see s.notify). The returned
// function removes the stream again.
func (s *Store) track(send *func(*kvpb.Responses) error) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams[send] = true
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.streams, send)
	}
}

// notify sends an unsolicited response to all routers.
func (s *Store) notify(r *kvpb.Response) {
	s.mu.Lock()
	streams := slices.Collect(maps.Keys(s.streams))
	s.mu.Unlock()
	for _, send := range streams {
		_ = (*send)(&kvpb.Responses{Responses: []*kvpb.Response{r}}) // an error only means that the stream has ended
	}
}
