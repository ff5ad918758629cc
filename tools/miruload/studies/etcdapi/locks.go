package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// txnOps is etcd's default limit.
const txnOps = 128

func (s *study) locks(ctx context.Context) (table result.Table, _ error) {
	systems, err := s.start(ctx)
	if err != nil {
		return table, err
	}
	table = result.Table{Title: "Locks", Numbers: 2, Intro: "One client opens a session, takes a free lock, releases it and closes the session. " +
		"Each former holder has left a deleted key under the lock's prefix."}
	for _, holders := range []int{0, s.Holders} {
		name, request := fmt.Sprint("/locks/", holders), fmt.Sprintf("lock after %s holders", report.Count(float64(holders)))
		var loads []*runner.Load
		for _, sys := range systems {
			if err := leaveHolders(ctx, sys.clientOf(0), name, holders); err != nil {
				return table, fmt.Errorf("fill %s: %w", sys.name, err)
			}
			call := func(ctx context.Context, caller int) error { return lockOnce(ctx, sys.clientOf(caller), name) }
			loads = append(loads, &runner.Load{Name: request + " on " + sys.name, Cluster: sys.cluster, Callers: 1, Call: call})
		}
		if err := s.Compare(ctx, loads...); err != nil {
			return table, err
		}
		addRows(&table, request, systems, loads)
	}
	return table, nil
}

// leaveHolders creates and deletes the keys of former holders, many at once.
func leaveHolders(ctx context.Context, c *clientv3.Client, name string, holders int) error {
	var puts, deletions []clientv3.Op
	for n := range holders {
		key := fmt.Sprintf("%s/%016x", name, n)
		puts, deletions = append(puts, clientv3.OpPut(key, "")), append(deletions, clientv3.OpDelete(key))
	}
	for _, all := range [][]clientv3.Op{puts, deletions} {
		for ops := range slices.Chunk(all, txnOps) {
			if _, err := c.Txn(ctx).Then(ops...).Commit(); err != nil {
				return err
			}
		}
	}
	return nil
}

func lockOnce(ctx context.Context, c *clientv3.Client, name string) error {
	session, err := concurrency.NewSession(c, concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	mutex := concurrency.NewMutex(session, name)
	if err = mutex.Lock(ctx); err == nil {
		err = mutex.Unlock(ctx)
	}
	return errors.Join(err, session.Close())
}
