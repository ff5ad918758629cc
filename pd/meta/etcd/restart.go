package etcd

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// restartKey is a lock that lets only one member restart at a time, so that the others keep the quorum. Its value
	// is that member's name. The key has a lease, and lies outside the prefix of the cluster's records.
	restartKey          = "/miruvor-restart"
	restartLeaseSeconds = 15
	// maxLockFailures is how often in a row taking the restart lock may fail before the member restarts without the
	// lock. The member's outdated CA certificates may be the very reason why it has no quorum.
	maxLockFailures = 5
	lockTimeout     = time.Second
)

// AwaitRestart returns true when the CA certificates have changed since Start and no other member is restarting. It
// returns false if ctx ends first, or if no CA is configured.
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

// unlockRestart releases the restart lock if this member still holds it from before restarting.
func (s *Server) unlockRestart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	_, err := s.client.Txn(ctx).
		If(clientv3.Compare(clientv3.Value(restartKey), "=", s.etcd.Config().Name)).
		Then(clientv3.OpDelete(restartKey)).Commit()
	return err
}
