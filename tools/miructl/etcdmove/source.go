package etcdmove

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/etcdfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Source is an etcd at one revision: a [File], its [Members], or a namespace.
type Source interface {
	// read adds each existing key once, in any order, and after its lease. It sets the revision.
	read(ctx context.Context, terminal admin.Terminal, to *contents) error
	// changed reports whether a client has put or deleted a key since the etcd was read.
	changed(ctx context.Context, read *contents) (bool, error)
}

// Summary describes what was read of a [Source]. Its JSON names are a public interface.
type Summary struct {
	Keys int64 `json:"keys"`
	// Bytes is the size of the keys and values.
	Bytes    int64 `json:"bytes"`
	Leases   int   `json:"leases"`
	Revision int64 `json:"revision"`
}

// contents receives what a [Source] reads, and passes the keys on.
type contents struct {
	Summary
	// ttls has the granted TTL of each lease, in seconds.
	ttls    map[int64]int64
	visit   func(*mvccpb.KeyValue) error
	counted importer.KeysByLease
	// orphans counts the keys whose lease does not exist.
	orphans int64
	// seen counts the records that were read, for the progress bar.
	seen atomic.Int64
}

// readAll reads a source. The callback may keep its argument.
func readAll(ctx context.Context, terminal admin.Terminal, from Source, visit func(*mvccpb.KeyValue) error) (*contents, error) {
	c := &contents{ttls: map[int64]int64{}, visit: visit, counted: importer.KeysByLease{}}
	err := exit.CauseOfStop(ctx, from.read(ctx, terminal, c))
	if errors.Is(err, importer.ErrUnreachable) {
		err = exit.Unreachable(err)
	}
	if err == nil && c.orphans > 0 {
		terminal.Warnf("keys whose lease the etcd has lost would never expire there, so they count as keys without a lease: %d", c.orphans)
	}
	c.Leases = len(c.ttls)
	return c, err
}

func (c *contents) visitor() etcdfile.Visitor {
	return etcdfile.Visitor{Key: c.addKey, Lease: func(id, ttl int64) error {
		c.addLease(id, ttl)
		return nil
	}}
}

func (c *contents) addLease(id, ttl int64) {
	if id != 0 {
		c.ttls[id] = min(max(ttl, 1), etcd.MaxTTL)
	}
}

func (c *contents) hasLease(id int64) bool { return c.ttls[id] != 0 }

func (c *contents) addKey(kv *mvccpb.KeyValue) error {
	if len(kv.Key) == 0 || kv.CreateRevision < 1 || kv.CreateRevision > kv.ModRevision || kv.Version < 1 || kv.Version > etcd.MaxRevision {
		return fmt.Errorf("the etcd is damaged: key %s has the create_revision %d, the mod_revision %d and the version %d",
			describe(kv.Key), kv.CreateRevision, kv.ModRevision, kv.Version)
	}
	c.counted[kv.Lease]++
	if kv.Lease != 0 && !c.hasLease(kv.Lease) {
		kv.Lease = 0
		c.orphans++
	}
	c.Keys++
	c.Bytes += int64(len(kv.Key) + len(kv.Value))
	return c.visit(kv)
}

func describe(key []byte) string { return kvtext.Shorten(kvtext.Escape(key)) }

// checkSource returns the error for a source that may have changed since it was read, unless the user accepts that.
func checkSource(ctx context.Context, to *exit.Shortfalls, from Source, read *contents, outcome, remedy string) (changed bool, _ error) {
	changed, err := from.changed(ctx, read)
	importer.NoteChange(to, changed, exit.CauseOfStop(ctx, err), remedy)
	return changed, to.Err(outcome)
}
