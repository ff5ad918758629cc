package pairs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// applicationPrefix sorts after keyPrefix, because the simulator damages the lowest key of a replica.
const applicationPrefix = "user/"

// application is the part of the workload that logs in at the router. It writes cross-shard transactions and keys with
// TTLs. It is safe for concurrent use.
type application struct {
	ctx    context.Context // carries the token
	kv     kvpb.KVClient
	routes func() []*pdpb.Route

	mu      sync.Mutex
	begun   int
	batches []batch
}

// batch is a set of keys that were written atomically.
type batch struct {
	permanent []string
	// expiring, if set, is a key with longTTL in the shard of the permanent one. If only this key is missing, it has
	// expired: a loss would take both.
	expiring     string
	acknowledged bool
}

func newApplication(l *load, routerAddr, token string) (*application, error) {
	conn, err := dial.GRPC("passthrough:///"+routerAddr,
		l.dial.Option(), grpc.WithTransportCredentials(insecure.NewCredentials()), dial.Reconnect(writeInterval, writeInterval))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(l.ctx, func() { conn.Close() })
	ctx := metadata.AppendToOutgoingContext(l.ctx, "authorization", "Bearer "+token)
	return &application{ctx: ctx, kv: kvpb.NewKVClient(conn), routes: l.knownRoutes}, nil
}

func (a *application) run() {
	for {
		select {
		case <-a.ctx.Done():
			return
		case <-time.After(applicationInterval):
		}
		_ = errors.Join(a.writeTTLs(), a.transact()) // faults make writes fail
	}
}

// writeTTLs writes a key with longTTL to each shard.
func (a *application) writeTTLs() (err error) {
	for _, route := range a.routes() {
		key := a.nextKey(route)
		err = errors.Join(err, a.write(batch{permanent: []string{key}, expiring: key + "/ttl"}))
	}
	return err
}

// transact writes to all shards in one transaction.
func (a *application) transact() error {
	var b batch
	for _, route := range a.routes() {
		b.permanent = append(b.permanent, a.nextKey(route))
	}
	return a.write(b)
}

// nextKey returns an unused key of a shard. It has a hash tag, so a suffix does not change its shard.
func (a *application) nextKey(route *pdpb.Route) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	for {
		a.begun++
		if key := fmt.Sprintf("%s{%d}", applicationPrefix, a.begun); holds(route, key) {
			return key
		}
	}
}

func holds(route *pdpb.Route, key string) bool {
	hash := uint32(partition.Of([]byte(key)))
	return route.Range.GetFirst() <= hash && hash <= route.Range.GetLast()
}

func (a *application) write(b batch) error {
	req := &kvpb.BatchWriteRequest{Atomic: true}
	put := func(key string, expiry *kvpb.Expiry) {
		req.Writes = append(req.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key), Expiry: expiry}}})
	}
	for _, key := range b.permanent {
		put(key, nil)
	}
	if b.expiring != "" {
		put(b.expiring, expiryAfter(longTTL))
	}
	ctx, cancel := context.WithTimeout(a.ctx, routerTimeout)
	defer cancel()
	resp, err := a.kv.BatchWrite(ctx, req)
	b.acknowledged = resp.GetApplied()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.batches = append(a.batches, b)
	if err == nil && !b.acknowledged {
		return fmt.Errorf("the batch was not applied: %v", resp)
	}
	return err
}

func expiryAfter(d time.Duration) *kvpb.Expiry {
	return &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: uint64(d.Milliseconds())}}
}

// audit counts the batches that are lost or partly applied, and the keys that have expired early.
func (a *application) audit() (lost, expired int, err error) {
	a.mu.Lock()
	batches := slices.Clone(a.batches)
	a.mu.Unlock()
	// A scan is no snapshot, so it may see part of a batch that commits late. The next scan must then see all of it.
	before, err := a.scan()
	if err != nil {
		return 0, 0, err
	}
	after, err := a.scan()
	if err != nil {
		return 0, 0, err
	}
	for _, b := range batches {
		switch applied := b.acknowledged || slices.ContainsFunc(b.permanent, func(key string) bool { return before[key] }); {
		case !applied:
		case slices.ContainsFunc(b.permanent, func(key string) bool { return !after[key] }):
			lost++
		case b.expiring != "" && !after[b.expiring]:
			expired++
		}
	}
	return lost, expired, nil
}

func (a *application) scan() (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(a.ctx, routerTimeout)
	defer cancel()
	served := map[string]bool{}
	pages, err := a.kv.Scan(ctx, &kvpb.ScanRequest{Prefix: []byte(applicationPrefix), KeysOnly: true, Loose: true})
	for err == nil {
		var page *kvpb.ScanResponse
		page, err = pages.Recv()
		for _, r := range page.GetRecords() {
			served[string(r.Key)] = true
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("a scan fails: %w", err)
	}
	return served, nil
}
