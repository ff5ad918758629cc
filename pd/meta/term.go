package meta

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/miruvor/miruvor/internal/process/invariant"
)

var (
	// ErrDeposed means that this driver is no longer the leader. The write did not happen.
	ErrDeposed = errors.New("this placement driver no longer leads")
	// ErrConflict means that a key changed since it was read. The write did not
	// happen; read again.
	ErrConflict = errors.New("the record changed since it was read")
)

// Term is one period in which this driver leads. All writes through a Term fail once that period is over.
type Term struct {
	etcd    *clientv3.Client
	session *concurrency.Session

	// key is the etcd key with which this driver won the leader election. The driver leads exactly as long as the key
	// exists. The field "revision" is the etcd revision that created the key.
	key      string
	revision int64
	// base is added to the field "revision" to give Term.Number, which must grow from one leading driver to the next.
	// The offset is needed because revisions start over when a lost etcd is rebuilt. It is loaded by Term.Prepare.
	base uint64
	// nonce is a random ID for this period of leadership, set by ExtendHistory. Term.Number alone is not unique,
	// because it can repeat after etcd's data directory was cloned or restored.
	nonce      uint64
	recordSets recordSetCache
}

// Number returns the term's number. Later terms have higher numbers, even after a lost etcd was rebuilt from the
// stores (R51).
func (t *Term) Number() uint64 { return t.base + t.Revision() }

// Revision returns the etcd revision that created this term's election key. It identifies the term in an Election.
func (t *Term) Revision() uint64 { return uint64(t.revision) }

// Done returns a channel that is closed when the driver's etcd lease cannot be renewed. The driver has then lost the
// leadership, or is about to.
func (t *Term) Done() <-chan struct{} { return t.session.Done() }

// Resign ends the term and lets the next candidate lead at once.
func (t *Term) Resign() {
	t.session.Orphan()
	revoke(t.etcd, t.session.Lease())
}

// Confirm checks with a linearizable read that this driver still leads, and returns nil if so.
func (t *Term) Confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	resp, err := t.etcd.Get(ctx, t.key)
	if err != nil {
		return fmt.Errorf("confirm the leadership in etcd: %w", err)
	}
	if len(resp.Kvs) == 0 || resp.Kvs[0].CreateRevision != t.revision {
		return ErrDeposed
	}
	return nil
}

// commit applies the writes in one etcd transaction, and returns its revision. It returns ErrDeposed if this driver
// no longer leads, and ErrConflict if a condition fails. After any other error, the writes may or may not have taken
// effect.
func (t *Term) commit(ctx context.Context, conditions []clientv3.Cmp, writes []clientv3.Op) (int64, error) {
	invariant.True(len(conditions) < maxOps && len(writes) <= maxOps,
		"a transaction of %d conditions and %d writes exceeds etcd's %d", len(conditions), len(writes), maxOps)
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	if slices.ContainsFunc(writes, changesRecord) {
		defer t.recordSets.changes.Add(1)
	}
	mine := clientv3.Compare(clientv3.CreateRevision(t.key), "=", t.revision)
	resp, err := t.etcd.Txn(ctx).
		If(append([]clientv3.Cmp{mine}, conditions...)...).
		Then(writes...).
		Else(clientv3.OpGet(t.key)).
		Commit()
	if err != nil {
		return 0, fmt.Errorf("write to etcd: %w", err)
	}
	if resp.Succeeded {
		return resp.Header.Revision, nil
	}
	guard := resp.Responses[0].GetResponseRange().Kvs
	if len(guard) == 0 || guard[0].CreateRevision != t.revision {
		return 0, ErrDeposed
	}
	return 0, ErrConflict
}

// unchanged returns the condition that a key was last modified at the given revision. Revision zero means that the
// key must not exist.
func unchanged(key string, revision int64) clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(key), "=", revision)
}

func absent(key string) clientv3.Cmp { return unchanged(key, 0) }
