package pairs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/hop"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	keyPrefix = "pair/"
	keyDigits = 6
	// valueBytes is the size of each value that the test writes. A value consists of its key and random bytes. The
	// test checks that a write still exists by searching RocksDB's raw files for the key. That works only in
	// uncompressed blocks, and this much random data keeps RocksDB from compressing them.
	valueBytes = 1 << 10
)

// load is the part of the workload that the [ledger] follows. It sends new keys directly to the stores, so it also
// writes while the router is down or has no routes. It is safe for concurrent use.
type load struct {
	ctx  context.Context
	dial dial.Func
	pd   *pdclient.Client

	mu      sync.Mutex
	addrs   []string
	routes  []*pdpb.Route      // the last complete list from the placement driver
	idle    map[uint64]*stream // an open stream to the last known leader of each shard
	begun   int
	written []string // the keys whose writes were acknowledged
}

type stream struct {
	kvpb.Shards_ServeClient
	close context.CancelFunc
}

func (l *load) addStore(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addrs = append(l.addrs, addr)
}

func (l *load) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.written)
}

func (l *load) knownRoutes() []*pdpb.Route {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.routes
}

func (l *load) firstShard() string { return fmt.Sprint(l.knownRoutes()[0].Shard) }

// shards fetches the shards from the placement driver, and updates the cached routes.
func (l *load) shards() ([]*pdpb.ShardStatus, error) {
	ctx, cancel := context.WithTimeout(l.ctx, callTimeout)
	defer cancel()
	list, err := l.pd.ListShards(ctx)
	if err != nil {
		return nil, err
	}
	if len(list.Shards) == 0 {
		return nil, errors.New("the placement driver knows no shard")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.routes = nil
	for _, s := range list.Shards {
		l.routes = append(l.routes, s.Route)
	}
	return list.Shards, nil
}

func (l *load) run() {
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-time.After(writeInterval):
		}
		routes := l.knownRoutes()
		if l.write(routes[rand.IntN(len(routes))], valueBytes) != nil {
			_, _ = l.shards() // refresh the routes; if that fails, keep the old ones
		}
	}
}

func (l *load) writeToEveryShard(size int) (err error) {
	for _, route := range l.knownRoutes() {
		err = errors.Join(err, l.write(route, size))
	}
	return err
}

func (l *load) write(route *pdpb.Route, size int) error {
	key := l.nextKey(route)
	put := &kvpb.PutRequest{Key: []byte(key), Value: valueOf(key, size)}
	if _, err := l.call(route, &kvpb.Request{Call: &kvpb.Request_Put{Put: put}}); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.written = append(l.written, key)
	return nil
}

func (l *load) nextKey(route *pdpb.Route) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		l.begun++
		key := fmt.Sprintf("%s%0*d", keyPrefix, keyDigits, l.begun)
		if holds(route, key) {
			return key
		}
	}
}

// valueOf returns random bytes that begin and end with the key. The key is included twice, because a block boundary in
// a file may split one of the copies.
func valueOf(key string, size int) []byte {
	value := make([]byte, max(size, valueBytes))
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(key))).Read(value) // never fails
	copy(value, key)
	copy(value[len(value)-len(key):], key)
	return value
}

// The method "unserved" returns the keys that the cluster has acknowledged but no longer serves. It finds them by
// scanning all shards with linearizable reads.
func (l *load) unserved() ([]string, error) {
	if _, err := l.shards(); err != nil {
		return nil, err
	}
	acknowledged := l.acknowledged()
	var served []string
	for _, route := range l.knownRoutes() {
		scan := &kvpb.ScanPageRequest{Start: []byte(keyPrefix), End: kvpb.PrefixEnd([]byte(keyPrefix))}
		for more := true; more; {
			resp, err := l.call(route, &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: scan}})
			if err != nil {
				return nil, err
			}
			page := resp.GetScanPage()
			for _, r := range page.Records {
				if !bytes.Equal(r.Value, valueOf(string(r.Key), len(r.Value))) {
					return nil, Violation(fmt.Sprintf("%s has a wrong value", r.Key))
				}
				served = append(served, string(r.Key))
			}
			scan.Start, more = append(slices.Clone(page.Last), 0), page.More
		}
	}
	return without(acknowledged, served), nil
}

// call sends a request to the shard's last known leader. If that fails, it tries each store in turn.
func (l *load) call(route *pdpb.Route, req *kvpb.Request) (*kvpb.Response, error) {
	req.Id, req.Target, req.TimeoutMs = 1, &kvpb.Target{Shard: route.Shard, Epoch: route.Epoch}, uint32(callTimeout.Milliseconds())
	l.mu.Lock()
	last, addrs := l.idle[route.Shard], l.addrs
	delete(l.idle, route.Shard)
	l.mu.Unlock()
	if last != nil {
		if resp, err := l.exchange(last, req); err == nil {
			return resp, nil
		}
	}
	var errs []error
	for _, addr := range addrs {
		resp, err := l.callAt(addr, req)
		if err == nil {
			return resp, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("no store serves shard %d: %q", route.Shard, errs)
}

func (l *load) callAt(addr string, req *kvpb.Request) (*kvpb.Response, error) {
	ctx, cancel := context.WithCancel(l.ctx)
	timeout := time.AfterFunc(callTimeout, cancel)
	s, err := kvpb.NewShardsClient(hop.Caller{Address: addr, Credentials: insecure.NewCredentials(), Dial: l.dial}).Serve(ctx)
	timeout.Stop()
	if err != nil {
		cancel()
		return nil, err
	}
	return l.exchange(&stream{s, cancel}, req)
}

// exchange sends one request and returns its response. After a success it keeps the stream for the next call.
func (l *load) exchange(s *stream, req *kvpb.Request) (*kvpb.Response, error) {
	resp, err := s.roundTrip(req)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && l.idle[req.Target.Shard] == nil {
		l.idle[req.Target.Shard] = s
	} else {
		s.close()
	}
	return resp, err
}

func (s *stream) roundTrip(req *kvpb.Request) (*kvpb.Response, error) {
	defer time.AfterFunc(callTimeout, s.close).Stop()
	if err := s.Send(&kvpb.Requests{Requests: []*kvpb.Request{req}}); err != nil {
		return nil, err
	}
	answer, err := s.Recv()
	switch {
	case err != nil:
		return nil, err
	case len(answer.Responses) != 1 || answer.Responses[0].Id != req.Id:
		return nil, fmt.Errorf("%v does not answer the request", answer)
	case answer.Responses[0].GetError() != nil:
		return nil, errors.New(answer.Responses[0].GetError().Message)
	}
	return answer.Responses[0], nil
}
