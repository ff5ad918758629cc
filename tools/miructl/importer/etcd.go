package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// maxLeases bounds the number of leases whose expiry time is cached.
const maxLeases = 1 << 20

// Etcd is a Source that reads all keys from the same revision of a running etcd cluster.
type Etcd struct {
	connection Connection
	client     *clientv3.Client
	// prefix, revision and counted describe what Scan has read.
	prefix   string
	revision int64
	counted  KeysByLease
	// leaseEnds maps a lease's ID to its expiry time in ms since 1970, or to 0 if the lease has ended.
	leaseEnds map[int64]int64
}

// NewEtcd returns a Source for an etcd cluster. The connection is not opened until Read or Connect is called.
func NewEtcd(c Connection) *Etcd { return &Etcd{connection: c, leaseEnds: map[int64]int64{}} }

// Close closes the connection to etcd, if there is one.
func (e *Etcd) Close() {
	if e.client != nil {
		e.client.Close()
	}
}

// Read implements Source. A key with a lease gets an expiry time: the time at which the lease would end without a
// renewal.
func (e *Etcd) Read(ctx context.Context, prefix string, to *Dataset) (err error) {
	if err := e.Connect(ctx); err != nil {
		return err
	}
	to.Revision, err = e.Scan(ctx, prefix, func(kv *mvccpb.KeyValue) error { return e.explain(e.add(ctx, kv, to)) })
	return err
}

// Connect opens the connection, which lasts no longer than ctx.
func (e *Etcd) Connect(ctx context.Context) (err error) {
	c := e.connection
	e.client, err = clientv3.New(clientv3.Config{
		Context: ctx, Endpoints: c.Addrs, Username: c.User, Password: c.Password, TLS: c.TLS, DialTimeout: c.Timeout, Logger: zap.NewNop(),
	})
	return e.explain(err)
}

// Scan visits the keys with a prefix in their order, and returns the revision at which it has read them all.
func (e *Etcd) Scan(ctx context.Context, prefix string, visit func(*mvccpb.KeyValue) error) (revision int64, err error) {
	e.prefix, e.counted = prefix, KeysByLease{}
	e.revision, err = e.scan(ctx, func(kv *mvccpb.KeyValue) error {
		e.counted[kv.Lease]++
		return visit(kv)
	})
	return e.revision, err
}

// firstKey is the start of the imported range. The etcd user may have access to nothing else.
func (e *Etcd) firstKey() string { return cmp.Or(e.prefix, "\x00") }

func (e *Etcd) scan(ctx context.Context, visit func(*mvccpb.KeyValue) error) (revision int64, err error) {
	for next := newEtcdPages(e.firstKey(), e.prefix); !next.done; {
		page, err := e.get(ctx, next.start, clientv3.WithRange(next.end), clientv3.WithLimit(next.limit), clientv3.WithRev(revision))
		// Retry with a smaller page if the error suggests that the page was too large. Do so only after etcd has
		// answered once, which sets the revision. Before that, a timeout may just mean that etcd is unreachable.
		if err != nil && revision != 0 && ctx.Err() == nil && next.shrinkAfter(err) {
			continue
		}
		if err != nil {
			return 0, e.explain(err)
		}
		revision = cmp.Or(revision, page.Header.Revision)
		for _, kv := range page.Kvs {
			if err := visit(kv); err != nil {
				return 0, err
			}
		}
		next.advance(page)
	}
	return revision, nil
}

// IsCurrent reports whether a key has not changed since it was read.
func (e *Etcd) IsCurrent(ctx context.Context, kv *mvccpb.KeyValue) (bool, error) {
	now, err := e.get(ctx, string(kv.Key), clientv3.WithKeysOnly())
	return err == nil && len(now.Kvs) == 1 && now.Kvs[0].ModRevision == kv.ModRevision, e.explain(err)
}

// Leases returns the IDs of all leases.
func (e *Etcd) Leases(ctx context.Context) (ids []int64, err error) {
	// A member lists its leases without asking the leader. This read makes it catch up first.
	if _, err := e.get(ctx, "\x00", clientv3.WithCountOnly()); err != nil {
		return nil, e.explain(err)
	}
	ctx, cancel := context.WithTimeout(ctx, e.connection.Timeout)
	defer cancel()
	listed, err := e.client.Leases(ctx)
	if err != nil {
		return nil, e.explain(err)
	}
	for _, lease := range listed.Leases {
		ids = append(ids, int64(lease.ID))
	}
	return ids, nil
}

// GrantedTTL returns a lease's whole TTL in seconds, or 0 if it has ended. It is safe for concurrent use.
func (e *Etcd) GrantedTTL(ctx context.Context, id int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, e.connection.Timeout)
	defer cancel()
	lease, err := e.client.TimeToLive(ctx, clientv3.LeaseID(id))
	if err != nil {
		return 0, e.explain(err)
	}
	return lease.GrantedTTL, nil
}

var errPut = errors.New("a key was put")

// Changed implements Source. If etcd has left the revision, it reads the keys again, because ended leases and keys outside
// the prefix do not count.
func (e *Etcd) Changed(ctx context.Context) (bool, error) {
	head, err := e.get(ctx, e.firstKey(), clientv3.WithCountOnly())
	if err != nil || head.Header.Revision == e.revision {
		return false, e.explain(err)
	}
	now := KeysByLease{}
	_, err = e.scan(ctx, func(kv *mvccpb.KeyValue) error {
		now[kv.Lease]++
		if kv.ModRevision > e.revision {
			return errPut
		}
		return nil
	})
	switch {
	case errors.Is(err, errPut):
		return true, nil
	case err != nil:
		return false, err
	}
	return now.DeletedSince(e.counted, func(id int64) (bool, error) { return e.isAlive(ctx, id) })
}

// isAlive is false for an expired lease too, whose keys etcd deletes before it forgets the lease.
func (e *Etcd) isAlive(ctx context.Context, id int64) (bool, error) {
	delete(e.leaseEnds, id)
	end, err := e.leaseEnd(ctx, id)
	return end != 0, e.explain(err)
}

func (e *Etcd) get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, e.connection.Timeout)
	defer cancel()
	return e.client.Get(ctx, key, options...)
}

func (e *Etcd) add(ctx context.Context, kv *mvccpb.KeyValue, to *Dataset) error {
	if kv.Lease == 0 {
		return to.add(entry{Key: kv.Key, Value: kv.Value})
	}
	end, err := e.leaseEnd(ctx, kv.Lease)
	if err != nil {
		return err
	}
	if end == 0 {
		to.Expired++
		return nil
	}
	return to.add(entry{Key: kv.Key, Value: kv.Value, ExpiryMs: end})
}

// leaseEnd returns when a lease ends, in ms since 1970, or 0 if it has ended. It caches the answer, so that all
// keys of a lease expire together.
func (e *Etcd) leaseEnd(ctx context.Context, id int64) (int64, error) {
	if end, known := e.leaseEnds[id]; known {
		return end, nil
	}
	ctx, cancel := context.WithTimeout(ctx, e.connection.Timeout)
	defer cancel()
	lease, err := e.client.TimeToLive(ctx, clientv3.LeaseID(id))
	if err != nil {
		return 0, err
	}
	var end int64
	if lease.TTL >= 0 {
		// Add a second, because etcd rounds the TTL down. The imported key must not expire early, since an
		// application may use it as a lock.
		end = expiryAfter((lease.TTL + 1) * 1000)
	}
	if len(e.leaseEnds) == maxLeases {
		clear(e.leaseEnds)
	}
	e.leaseEnds[id] = end
	return end, nil
}

func (e *Etcd) explain(err error) error {
	var remedy string
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("%w (%w)", ErrUnreachable, err)
	case errors.Is(err, rpctypes.ErrCompacted):
		remedy = "; run the import again, with the writers stopped or automatic compaction off"
	case errors.Is(err, rpctypes.ErrUserEmpty), errors.Is(err, rpctypes.ErrAuthFailed):
		remedy = "; check --source-user and --source-password-file"
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		remedy = "; the user must be able to read all keys, or all of --prefix"
	}
	return fmt.Errorf("etcd at %s: %w%s", strings.Join(e.connection.Addrs, ","), err, remedy)
}
