package etcd

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// restartKey is a lock in etcd that lets only one member restart at a time, so that the others keep the quorum.
	// The key holds the name of the restarting member, and expires after restartLeaseSeconds. It lies outside
	// "/miruvor/", because it is not one of the driver's records.
	restartKey          = "/miruvor-restart"
	restartLeaseSeconds = 15
	// maxLockFailures is how many times in a row taking the restart lock may fail before an etcd member restarts
	// without it. Members restart to load new CA certificates. Until they do, they may be unable to form the quorum
	// that the lock needs.
	maxLockFailures = 5
	lockTimeout     = time.Second
)

// AwaitRestart blocks until this member should restart to load changed CA certificates, and then returns true.
// Members take turns, so it also waits while another member is restarting. It returns false if ctx ends first, or if
// no CA is configured.
func (s *Server) AwaitRestart(ctx context.Context) bool {
	if s.files.CA == "" {
		return false
	}
	unlocked, failures := false, 0
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return false
		}
		unlocked = unlocked || s.unlockRestart(ctx) == nil
		if now, err := s.files.Authorities(); err != nil || now == s.authorities {
			continue
		}
		locked, err := s.lockRestart(ctx)
		if err != nil {
			failures++
		} else {
			failures = 0
		}
		if locked || failures >= maxLockFailures {
			return ctx.Err() == nil
		}
	}
}

func (s *Server) lockRestart(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	lease, err := s.client.Grant(ctx, restartLeaseSeconds)
	if err != nil {
		return false, err
	}
	resp, err := s.client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(restartKey), "=", 0)).
		Then(clientv3.OpPut(restartKey, s.etcd.Config().Name, clientv3.WithLease(lease.ID))).Commit()
	return err == nil && resp.Succeeded, err
}

// Members take a lock in etcd before they restart, so that only one is down at a time. unlockRestart releases that
// lock after the restart. It does nothing if this member does not hold the lock.
func (s *Server) unlockRestart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	_, err := s.client.Txn(ctx).
		If(clientv3.Compare(clientv3.Value(restartKey), "=", s.etcd.Config().Name)).
		Then(clientv3.OpDelete(restartKey)).Commit()
	return err
}
