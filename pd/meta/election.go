package meta

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/miruvor/miruvor/internal/level"
)

// Candidate is a driver that leads or would like to.
type Candidate struct {
	Name string `json:"name"`
	// Addr is the host:port at which the driver serves.
	Addr string `json:"addr"`
	// Newest is the highest feature level that the driver supports. Zero means level 1.
	Newest level.Level `json:"newest_level,omitempty"`
	// Oldest is the floor of the driver's release. It is zero in releases without one.
	Oldest level.Level `json:"oldest_level,omitempty"`
	// KnowsStorageQuotas must be true, or a leader of 1.0.0-rc.4 refuses storage quotas.
	KnowsStorageQuotas bool `json:"knows_storage_quotas,omitempty"`
	// Flags holds those command-line flags of the driver that apply only to a new cluster.
	Flags map[string]string `json:"flags,omitempty"`
}

// Election is the state of the drivers' leader election, as last read from etcd.
type Election struct {
	// Leader is the leading driver, or the zero Candidate if no driver leads.
	Leader Candidate
	// All are the live drivers, the oldest candidacy first.
	All []Candidate

	// revision is the etcd revision at which this state was read, and begun[i] is the revision at which the driver
	// All[i] entered the election.
	revision int64
	begun    []int64
}

// Ended reports whether a driver's term as leader is known to be over. A term ends when the driver's election key
// disappears from etcd. The argument identifies the term by the etcd revision that created this key.
func (e Election) Ended(term uint64) bool {
	return e.revision >= int64(term) && !slices.Contains(e.begun, int64(term))
}

// Began returns the etcd revision at which the driver e.All[i] entered the leader election.
func (e Election) Began(i int) uint64 { return uint64(e.begun[i]) }

// Has reports whether a driver of this name is live.
func (e Election) Has(name string) bool {
	return slices.ContainsFunc(e.All, func(c Candidate) bool { return c.Name == name })
}

// Addrs lists the addresses of the live drivers.
func (e Election) Addrs() []string {
	var addrs []string
	for _, c := range e.All {
		addrs = append(addrs, c.Addr)
	}
	return addrs
}

// Campaign waits until the candidate leads, and returns its term. The argument ttl is how long the candidate's etcd
// lease lasts after the last keepalive. A dead leader is replaced after that time.
func Campaign(ctx context.Context, etcd *clientv3.Client, self Candidate, ttl time.Duration) (*Term, error) {
	if err := removePredecessors(ctx, etcd, self); err != nil {
		return nil, err
	}
	if _, err := readLevel(ctx, etcd); err != nil {
		return nil, err
	}
	lease, err := etcd.Grant(ctx, int64(max(1, ttl/time.Second)))
	if err != nil {
		return nil, fmt.Errorf("get a lease from etcd: %w", err)
	}
	// The session uses the etcd client's context instead of ctx, so that its lease can still be revoked after ctx
	// ends.
	session, err := concurrency.NewSession(etcd, concurrency.WithLease(lease.ID), concurrency.WithTTL(int(lease.TTL)))
	if err != nil {
		return nil, fmt.Errorf("keep a lease in etcd: %w", err)
	}
	term, err := campaign(ctx, session, self)
	if err != nil {
		session.Orphan()
		revoke(etcd, lease.ID)
		return nil, err
	}
	return term, nil
}

func campaign(ctx context.Context, session *concurrency.Session, self Candidate) (*Term, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(session.Ctx(), cancel)
	defer stop()

	value, err := encodeJSON(self)
	if err != nil {
		return nil, err
	}
	election := concurrency.NewElection(session, electionPrefix)
	if err := election.Campaign(ctx, value); err != nil {
		return nil, fmt.Errorf("campaign for leadership: %w", err)
	}
	return &Term{
		etcd: session.Client(), session: session, key: election.Key(), revision: election.Rev(),
		recordSets: recordSetCache{lock: make(chan struct{}, 1)},
	}, nil
}

// removePredecessors revokes any etcd lease that this driver held before it restarted. The election then need not
// wait for that lease to expire. If the earlier process is still running, its writes fail from then on.
//
// The driver recognises its own leases by name and address. If it used the name alone, two drivers with the same name
// would keep revoking each other's leases.
func removePredecessors(ctx context.Context, etcd *clientv3.Client, self Candidate) error {
	resp, err := readElection(ctx, etcd)
	if err != nil {
		return err
	}
	for _, kv := range resp.Kvs {
		var c Candidate
		if err := decodeJSON(kv.Key, kv.Value, &c); err != nil {
			return err
		}
		if c.Name == self.Name && c.Addr == self.Addr && kv.Lease != 0 {
			if _, err := etcd.Revoke(ctx, clientv3.LeaseID(kv.Lease)); err != nil {
				return fmt.Errorf("revoke the candidacy of a previous process: %w", err)
			}
		}
	}
	return nil
}

// revoke releases an etcd lease. If that fails, the next leader has to wait until the lease expires.
func revoke(etcd *clientv3.Client, lease clientv3.LeaseID) {
	const timeout = time.Second
	ctx, cancel := context.WithTimeout(etcd.Ctx(), timeout)
	defer cancel()
	_, _ = etcd.Revoke(ctx, lease)
}

// Follow passes the state of the election to the callback, at once and after each change. It returns when ctx ends or
// the watch breaks.
func Follow(ctx context.Context, etcd *clientv3.Client, publish func(Election)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		resp, err := readElection(ctx, etcd)
		if err != nil {
			return err
		}
		now, err := decodeElection(resp)
		if err != nil {
			return err
		}
		publish(now)
		if err := waitForChange(ctx, etcd, resp.Header.Revision+1); err != nil {
			return err
		}
	}
}

// IsCandidate reports whether a driver of this name takes part in the election.
func IsCandidate(ctx context.Context, etcd *clientv3.Client, name string) (bool, error) {
	resp, err := readElection(ctx, etcd)
	if err != nil {
		return false, err
	}
	e, err := decodeElection(resp)
	return e.Has(name), err
}

// readElection returns the candidacies, the oldest first.
func readElection(ctx context.Context, etcd *clientv3.Client) (*clientv3.GetResponse, error) {
	resp, err := etcd.Get(ctx, electionPrefix+"/", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	if err != nil {
		return nil, fmt.Errorf("read the election from etcd: %w", err)
	}
	return resp, nil
}

func decodeElection(resp *clientv3.GetResponse) (Election, error) {
	e := Election{revision: resp.Header.Revision}
	for _, kv := range resp.Kvs {
		var c Candidate
		if err := decodeJSON(kv.Key, kv.Value, &c); err != nil {
			return Election{}, err
		}
		e.All = append(e.All, c)
		e.begun = append(e.begun, kv.CreateRevision)
	}
	if len(e.All) > 0 {
		e.Leader = e.All[0]
	}
	return e, nil
}

// waitForChange waits for the first change of the election's keys at or after the given etcd revision.
func waitForChange(ctx context.Context, etcd *clientv3.Client, revision int64) error {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	resp, ok := <-etcd.Watch(ctx, electionPrefix+"/", clientv3.WithPrefix(), clientv3.WithRev(revision))
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("watch the election in etcd: the watch ended")
	}
	if resp.CompactRevision != 0 {
		return nil // the revision was compacted away, so the caller must read the election again
	}
	if err := resp.Err(); err != nil {
		return fmt.Errorf("watch the election in etcd: %w", err)
	}
	return nil
}
