package etcdmove

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Compare is one run of `miructl import compare` for a namespace that is an etcd.
type Compare struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	Namespace string
	// Show is the number of differences that the result lists.
	Show int

	result Compared
}

// Compared is the result of a [Compare]. Its JSON names are a public interface.
type Compared struct {
	// Keys and Leases count what either side has.
	Keys   int64 `json:"compared"`
	Leases int   `json:"leases"`
	// EndedLeases counts the leases that only one side has, and EndedKeys their keys that may have ended on the other. They are
	// no differences, because leases go on expiring while the clients are stopped.
	EndedLeases int   `json:"ended_leases"`
	EndedKeys   int64 `json:"ended_keys"`

	Differences int64        `json:"differences"`
	Shown       []Difference `json:"shown,omitempty"`
}

// Difference is about a key, which is escaped, or about a lease.
type Difference struct {
	Key     string `json:"key,omitempty"`
	Lease   string `json:"lease,omitempty"`
	Problem string `json:"problem"`
}

// fingerprint is what is compared of a key.
type fingerprint struct {
	Create, Mod, Version, Lease int64
	Value                       [sha256.Size]byte
}

// met replaces the fingerprint of a source's key that the namespace has too.
const met = 0

// Run compares a source with the namespace. Differences are no error.
func (r *Compare) Run(ctx context.Context, source Source) (Compared, error) {
	err := r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		copied := newNamespace(r.Cluster, kv, r.Namespace)
		if _, err := copied.serving(ctx); err != nil {
			return err
		}
		return r.run(ctx, source, copied)
	})
	return r.result, err
}

func (r *Compare) run(ctx context.Context, source, copied Source) error {
	bulk.WarnIfTempDirIsInMemory(r.Terminal.Warnf)
	index, err := newScratch()
	if err != nil {
		return err
	}
	defer index.close()
	theirs, err := readAll(ctx, r.Terminal, source, func(kv *mvccpb.KeyValue) error {
		encoded, _ := binary.Append(nil, binary.BigEndian, fingerprintOf(kv))
		return index.put(indexKey(kv.Key), encoded)
	})
	if err != nil {
		return err
	}
	r.result.Keys = theirs.Keys
	ours, err := readAll(ctx, r.Terminal, copied, func(kv *mvccpb.KeyValue) error {
		want, found := decodeFingerprint(index.bucket().Get(kv.Key))
		if !found {
			r.result.Keys++
			r.lacks(kv.Key, hasEnded(fingerprintOf(kv), theirs), "is only in the namespace")
			return nil
		}
		if problem := fingerprintOf(kv).differenceFrom(want); problem != "" {
			r.add(Difference{Key: kvtext.Escape(kv.Key), Problem: problem})
		}
		return index.put(kv.Key, []byte{met})
	})
	if err != nil {
		return err
	}
	r.compareLeases(theirs, ours)
	// A copy gives each lease its whole TTL again, so it outlasts the running etcd that it was made of.
	_, isRunning := source.(Members)
	outlasts := isRunning && ours.Revision > theirs.Revision
	return index.bucket().ForEach(func(key, value []byte) error {
		if want, found := decodeFingerprint(value); found {
			r.lacks(key, !outlasts && hasEnded(want, ours), "is missing in the namespace")
		}
		return ctx.Err()
	})
}

func fingerprintOf(kv *mvccpb.KeyValue) fingerprint {
	return fingerprint{kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, sha256.Sum256(kv.Value)}
}

func decodeFingerprint(encoded []byte) (f fingerprint, ok bool) {
	_, err := binary.Decode(encoded, binary.BigEndian, &f)
	return f, err == nil
}

func (f fingerprint) differenceFrom(source fingerprint) string {
	switch {
	case f.Value != source.Value:
		return "has another value"
	case f.Mod != source.Mod:
		return fmt.Sprintf("has the mod_revision %d instead of %d", f.Mod, source.Mod)
	case f.Create != source.Create:
		return fmt.Sprintf("has the create_revision %d instead of %d", f.Create, source.Create)
	case f.Version != source.Version:
		return fmt.Sprintf("has the version %d instead of %d", f.Version, source.Version)
	case f.Lease != source.Lease:
		return fmt.Sprintf("has the lease %016x instead of %016x", uint64(f.Lease), uint64(source.Lease))
	}
	return ""
}

// hasEnded reports whether a key that one side lacks may have ended there with its lease. A key of a later revision was
// never there.
func hasEnded(key fingerprint, side *contents) bool {
	return key.Lease != 0 && !side.hasLease(key.Lease) && key.Mod <= side.Revision
}

// lacks counts a key that one side does not have.
func (r *Compare) lacks(key []byte, ended bool, problem string) {
	if ended {
		r.result.EndedKeys++
		return
	}
	r.add(Difference{Key: kvtext.Escape(key), Problem: problem})
}

func (r *Compare) compareLeases(theirs, ours *contents) {
	shared := 0
	for id, ttl := range ours.ttls {
		if !theirs.hasLease(id) {
			continue
		}
		shared++
		if want := theirs.ttls[id]; ttl != want {
			r.add(Difference{Lease: fmt.Sprintf("%016x", uint64(id)), Problem: fmt.Sprintf("has a TTL of %d s instead of %d s", ttl, want)})
		}
	}
	r.result.Leases = theirs.Leases + ours.Leases - shared
	r.result.EndedLeases = r.result.Leases - shared
}

func (r *Compare) add(d Difference) {
	r.result.Differences++
	if len(r.result.Shown) < r.Show {
		r.result.Shown = append(r.result.Shown, d)
	}
}
