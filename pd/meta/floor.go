package meta

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/level"
)

// ServesBelowFloor reports whether the driver's release would serve a cluster below level.Oldest, and not raise it.
func (c Candidate) ServesBelowFloor() bool { return c.Oldest < level.Oldest }

// CheckDrivers fails with level.ErrBelowFloor if the cluster is below level.Oldest, and a running driver either does
// not support that level, or leads and serves below it (L20).
//
// A killed driver's candidacy stays in etcd until its lease expires, and a start of etcd extends all leases. So
// CheckDrivers waits until each such candidacy has been renewed, or has ended.
func CheckDrivers(ctx context.Context, etcd *clientv3.Client) error {
	seen := leaseEnds{}
	for {
		resp, err := readElection(ctx, etcd)
		if err != nil {
			return err
		}
		reached, err := readLevel(ctx, etcd)
		if err != nil || reached >= level.Oldest {
			return err
		}
		e, err := decodeElection(resp)
		if err != nil {
			return err
		}
		undecided := false
		for i, c := range e.All {
			objection := level.CheckPeer("placement driver "+c.Name, level.Of(c.Newest))
			if objection == nil && i == 0 && c.ServesBelowFloor() {
				objection = level.CheckCluster(reached)
			}
			if objection == nil {
				continue
			}
			renewed, err := seen.renewed(ctx, etcd, clientv3.LeaseID(resp.Kvs[i].Lease), resp.Header.RaftTerm)
			if err != nil {
				return err
			}
			if renewed {
				return objection
			}
			undecided = true
		}
		if !undecided {
			return nil
		}
		select {
		case <-time.After(leaseCheckInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// leaseEnds holds for each lease the time by which it ends unless it is renewed.
type leaseEnds map[leaseInTerm]time.Time

// leaseInTerm is a lease in one of etcd's Raft terms. A new leader of etcd extends all leases, so the ends in
// different terms cannot be compared.
type leaseInTerm struct {
	lease    clientv3.LeaseID
	raftTerm uint64
}

// renewed reports whether the lease's owner has renewed it since the first call for it. The Raft term must come from a
// linearizable read just before.
func (ends leaseEnds) renewed(ctx context.Context, etcd *clientv3.Client, lease clientv3.LeaseID, raftTerm uint64) (bool, error) {
	asked := time.Now()
	resp, err := etcd.TimeToLive(ctx, lease)
	if err != nil {
		return false, fmt.Errorf("read the lease of a placement driver from etcd: %w", err)
	}
	answered := time.Now()
	after, err := etcd.Get(ctx, formatKey)
	if err != nil {
		return false, fmt.Errorf("read %s from etcd: %w", formatKey, err)
	}
	if resp.TTL <= 0 || after.Header.RaftTerm != raftTerm {
		return false, nil
	}
	left := time.Duration(resp.TTL) * time.Second // etcd rounds down
	end, known := ends[leaseInTerm{lease, raftTerm}]
	if !known {
		ends[leaseInTerm{lease, raftTerm}] = answered.Add(left + time.Second)
	}
	return known && asked.Add(left).After(end), nil
}
