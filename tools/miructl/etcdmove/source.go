package etcdmove

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Source is an etcd at one revision: a [File], its [Members], or a namespace.
type Source interface {
	// read adds each existing key once, in any order, and after its lease. It sets the revision.
	read(ctx context.Context, terminal admin.Terminal, to *contents) error
	// changed reports whether the etcd has left a revision.
	changed(ctx context.Context, revision int64) (bool, error)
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
	ttls  map[int64]int64
	visit func(*mvccpb.KeyValue) error
	// orphans counts the keys whose lease does not exist.
	orphans int64
	// seen counts the records that were read, for the progress bar.
	seen atomic.Int64
}

// readAll reads a source. The callback may keep its argument.
func readAll(ctx context.Context, terminal admin.Terminal, from Source, visit func(*mvccpb.KeyValue) error) (*contents, error) {
	c := &contents{ttls: map[int64]int64{}, visit: visit}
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
	if kv.Lease != 0 && !c.hasLease(kv.Lease) {
		kv.Lease = 0
		c.orphans++
	}
	c.Keys++
	c.Bytes += int64(len(kv.Key) + len(kv.Value))
	return c.visit(kv)
}

func describe(key []byte) string { return kvtext.Shorten(kvtext.Escape(key)) }

// hasChanged also tells the user.
func hasChanged(ctx context.Context, terminal admin.Terminal, source Source, revision int64) bool {
	changed, err := source.changed(ctx, revision)
	if err != nil {
		terminal.Warnf("cannot tell whether the source has changed meanwhile: %v", err)
	}
	if changed {
		terminal.Warnf("the copy lacks the source's changes after revision %d: a lease has ended, or a writer is not stopped", revision)
	}
	return changed
}
