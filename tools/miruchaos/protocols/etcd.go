package protocols

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// LeaseTTL is the shortest that etcd grants.
const LeaseTTL = 2 * time.Second

// etcdRefusals are the errors after which a client may assume that a write had no effect.
var etcdRefusals = []error{rpctypes.ErrNoLeader, rpctypes.ErrTooManyRequests, rpctypes.ErrNoSpace}

// Etcd calls a router's port for etcd's API with etcd's own client, which resumes watches and repeats reads. An etcd shares no
// keys with the other protocols. It is safe for concurrent use.
type Etcd struct {
	client *clientv3.Client
	// Checker gets every reply and event. Only List works without it.
	Checker *verdict.Etcd
}

// OpenEtcd does not wait for the router.
func OpenEtcd(at Addrs) (*Etcd, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{at.Etcd}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{dial.Reconnect(50*time.Millisecond, 200*time.Millisecond)},
	})
	return &Etcd{client: client}, err
}

// Name implements history.Client.
func (e *Etcd) Name() string { return "etcd" }

// Close ends all calls.
func (e *Etcd) Close() error { return e.client.Close() }

// Ask makes any call but an increment. A key's version is the revision of its latest change.
func (e *Etcd) Ask(ctx context.Context, in history.Input) (history.Output, error) {
	before := e.Checker.Highest()
	r, err := e.client.Do(ctx, etcdOp(in))
	if err != nil {
		if slices.ContainsFunc(etcdRefusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
			err = refused{err}
		}
		return history.Output{}, err
	}
	var (
		out      history.Output
		seen     []*mvccpb.KeyValue
		revision int64
		changed  bool
	)
	switch {
	case r.Get() != nil:
		seen, revision = r.Get().Kvs, r.Get().Header.Revision
	case r.Del() != nil:
		seen, revision, changed = r.Del().PrevKvs, r.Del().Header.Revision, r.Del().Deleted > 0
	case r.Txn() != nil:
		revision, changed = r.Txn().Header.Revision, r.Txn().Succeeded
	default:
		revision, changed = r.Put().Header.Revision, true
		if previous := r.Put().PrevKv; previous != nil {
			seen = append(seen, previous)
		}
	}
	e.Checker.Read(before, revision, changesOf(seen)...)
	out.Held = changed && in.Call != history.Exchange
	if len(seen) > 0 {
		out, err = shown(seen[0].Value, uint64(seen[0].ModRevision))
	}
	switch {
	case !changed:
	case r.Del() != nil:
		out.Version = 0
		e.Checker.Wrote(before, verdict.Change{Revision: revision, Key: in.Key})
	default:
		out.Version = uint64(revision)
		e.Checker.Wrote(before, verdict.Change{Revision: revision, Key: in.Key, Value: string(number(in.Value))})
	}
	return out, err
}

func etcdOp(in history.Input) clientv3.Op {
	value := string(number(in.Value))
	putIf := func(c clientv3.Cmp) clientv3.Op {
		return clientv3.OpTxn([]clientv3.Cmp{c}, []clientv3.Op{clientv3.OpPut(in.Key, value)}, nil)
	}
	switch in.Call {
	case history.Read:
		return clientv3.OpGet(in.Key)
	case history.Put:
		return clientv3.OpPut(in.Key, value)
	case history.Exchange:
		return clientv3.OpPut(in.Key, value, clientv3.WithPrevKV())
	case history.Delete:
		return clientv3.OpDelete(in.Key)
	case history.Take:
		return clientv3.OpDelete(in.Key, clientv3.WithPrevKV())
	case history.Create:
		return putIf(clientv3.Compare(clientv3.CreateRevision(in.Key), "=", 0))
	case history.Replace:
		return putIf(clientv3.Compare(clientv3.Version(in.Key), ">", 0))
	case history.Swap:
		if in.Version != 0 {
			return putIf(clientv3.Compare(clientv3.ModRevision(in.Key), "=", int64(in.Version)))
		}
		return putIf(clientv3.Compare(clientv3.Value(in.Key), "=", string(number(in.From))))
	default:
		panic(fmt.Sprint("etcd has no ", in.Call))
	}
}

func changesOf(kvs []*mvccpb.KeyValue) (changes []verdict.Change) {
	for _, kv := range kvs {
		changes = append(changes, verdict.Change{Revision: kv.ModRevision, Key: string(kv.Key), Value: string(kv.Value)})
	}
	return changes
}

// List returns the revision, and the keys with a prefix.
func (e *Etcd) List(ctx context.Context, prefix string) (revision int64, keys []verdict.Change, _ error) {
	var before int64
	if e.Checker != nil {
		before = e.Checker.Highest()
	}
	r, err := e.client.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return 0, nil, err
	}
	keys = changesOf(r.Kvs)
	if e.Checker != nil {
		e.Checker.Read(before, r.Header.Revision, keys...)
	}
	return r.Header.Revision, keys, nil
}

// Compact discards the history below a revision.
func (e *Etcd) Compact(ctx context.Context, revision int64) error {
	_, err := e.client.Compact(ctx, revision)
	return err
}

// Watch follows all keys after a revision, until the watch or ctx ends. It passes each revision to "reached". If the watch ends as
// compacted, it lists the keys again, as Kubernetes does, and passes that revision too.
func (e *Etcd) Watch(ctx context.Context, after int64, reached func(int64)) {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	err := errors.New("its channel is closed")
	for r := range e.client.Watch(watching, "", clientv3.WithPrefix(), clientv3.WithRev(after+1)) {
		for _, event := range r.Events {
			e.Checker.Event(after, changesOf([]*mvccpb.KeyValue{event.Kv})[0], time.Now())
			after = event.Kv.ModRevision
			reached(after)
		}
		if r.Err() != nil {
			err = r.Err()
		}
	}
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, rpctypes.ErrCompacted):
		e.Checker.Compacted()
		if revision, _, err := e.List(ctx, ""); err == nil {
			reached(revision)
		}
	default:
		e.Checker.Broken(err)
	}
}

// Lease is a lease with one key.
type Lease struct {
	etcd *Etcd
	id   clientv3.LeaseID
	key  string
}

// Grant creates a lease for a key that has never been used.
func (e *Etcd) Grant(ctx context.Context, key string) (*Lease, error) {
	began := time.Now()
	granted, err := e.client.Grant(ctx, int64(LeaseTTL/time.Second))
	if err != nil {
		return nil, err
	}
	e.Checker.Leased(key, began.Add(LeaseTTL))
	before := e.Checker.Highest()
	put, err := e.client.Put(ctx, key, key, clientv3.WithLease(granted.ID))
	if err != nil {
		return nil, err
	}
	e.Checker.Wrote(before, verdict.Change{Revision: put.Header.Revision, Key: key, Value: key})
	return &Lease{e, granted.ID, key}, nil
}

// Renew reports whether it has renewed the lease, or else whether the lease has ended.
func (l *Lease) Renew(ctx context.Context) (renewed, ended bool) {
	began := time.Now()
	_, err := l.etcd.client.KeepAliveOnce(ctx, l.id)
	if ended = errors.Is(err, rpctypes.ErrLeaseNotFound); ended {
		l.etcd.Checker.Expired(l.key, time.Now())
	}
	if err == nil {
		l.etcd.Checker.Leased(l.key, began.Add(LeaseTTL))
	}
	return err == nil, ended
}

// Revoke ends the lease.
func (l *Lease) Revoke(ctx context.Context) error {
	l.etcd.Checker.Leased(l.key, time.Time{})
	_, err := l.etcd.client.Revoke(ctx, l.id)
	return err
}
