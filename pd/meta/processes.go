package meta

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// StopGrant is the permission for one store to stop. It is valid only during the recorded boot of that store.
type StopGrant struct {
	Store ident.StoreID `json:"store"`
	Boot  uint64        `json:"boot"`
	Until time.Time     `json:"until"`
}

// Router identifies a router that should be running: it has connected, and has not announced its shutdown.
type Router struct {
	Addr     string `json:"addr"`
	Instance string `json:"instance"`
	// Newest is the highest feature level that the router supports. Old records lack it.
	Newest level.Level `json:"newest_level,omitempty"`
}

// ReadStopGrant returns the latest permission for a store to stop, which may have expired. The result is zero if
// there is none.
func (t *Term) ReadStopGrant(ctx context.Context) (g StopGrant, err error) {
	err = t.readJSON(ctx, stopGrantKey, &g)
	return g, err
}

// WriteStopGrant replaces the stored permission for a store to stop.
func (t *Term) WriteStopGrant(ctx context.Context, g StopGrant) error {
	return t.writeJSON(ctx, stopGrantKey, g)
}

// ReadRouters returns the stored list of routers.
func (t *Term) ReadRouters(ctx context.Context) (all []Router, err error) {
	err = t.readJSON(ctx, routersKey, &all)
	return all, err
}

// WriteRouters replaces the stored list of routers.
func (t *Term) WriteRouters(ctx context.Context, all []Router) error {
	return t.writeJSON(ctx, routersKey, all)
}

// ReadDriverCount returns how many placement drivers there should be; zero if it was never written.
func (t *Term) ReadDriverCount(ctx context.Context) (n int, err error) {
	err = t.readJSON(ctx, driversKey, &n)
	return n, err
}

// WriteDriverCount stores how many placement drivers there should be.
func (t *Term) WriteDriverCount(ctx context.Context, n int) error {
	return t.writeJSON(ctx, driversKey, n)
}

// readJSON decodes a key's value into the argument v, which stays unchanged if the key does not exist.
func (t *Term) readJSON(ctx context.Context, key string, v any) error {
	resp, err := t.etcd.Get(ctx, key)
	if err != nil {
		return fmt.Errorf("read %s from etcd: %w", key, err)
	}
	if len(resp.Kvs) == 0 {
		return nil
	}
	return decodeJSON(resp.Kvs[0].Key, resp.Kvs[0].Value, v)
}

func (t *Term) writeJSON(ctx context.Context, key string, v any) error {
	record, err := encodeJSON(v)
	if err != nil {
		return err
	}
	_, err = t.commit(ctx, nil, []clientv3.Op{clientv3.OpPut(key, record)})
	return err
}
