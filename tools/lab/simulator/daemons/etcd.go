package daemons

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

// etcd simulates the etcd of a group of placement drivers. It models what Raft and R78 achieve, not how:
//
//   - A quorum is a majority of the members that run, are connected, and have disks from one bootstrap.
//   - It continues its newest history, and each write is at once on all its disks.
//   - An empty member joins a quorum. A majority of empty members bootstraps, unless a member with data is connected.
type etcd struct {
	size int

	mu      sync.Mutex
	members []*etcdClient
	leases  map[clientv3.LeaseID]lease
	changed chan struct{} // closed and replaced when a disk changes
}

type lease struct {
	ttl     time.Duration
	renewed time.Time
}

func (l lease) expired() bool { return time.Since(l.renewed) > l.ttl }

func newEtcd(size int) *etcd {
	return &etcd{size: size, leases: map[clientv3.LeaseID]lease{}, changed: make(chan struct{})}
}

// connect adds the member of a driver that has just started, and returns its client.
func (e *etcd) connect(life context.Context, m *machine, disk *etcdDisk) *clientv3.Client {
	c := &etcdClient{etcd: e, life: life, machine: m, disk: disk}
	client := clientv3.NewCtxClient(life)
	client.KV, client.Lease, client.Watcher = clientv3.NewKVFromKVClient(c, client), c, c
	e.mu.Lock()
	defer e.mu.Unlock()
	e.members = append(e.members, c)
	return client
}

// try runs a request under e.mu, if its member is part of a quorum.
func (e *etcd) try(member *etcdClient, request func(*history)) (served bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	quorum, h := e.quorum()
	if !slices.Contains(quorum, member) {
		return false
	}
	request(&h)
	h.update(func(next records, _ int64) {
		maps.DeleteFunc(next, func(_ string, kv *mvccpb.KeyValue) bool {
			return kv.Lease != 0 && e.leases[clientv3.LeaseID(kv.Lease)].expired()
		})
	})
	for _, m := range quorum {
		if former := m.disk.history.Swap(&h); compareHistories(*former, h) != 0 {
			close(e.changed)
			e.changed = make(chan struct{})
		}
	}
	return true
}

func (e *etcd) quorum() ([]*etcdClient, history) {
	connected := map[uint64][]*etcdClient{} // by bootstrap
	newest := map[uint64]history{}
	for _, m := range e.members {
		if m.life.Err() != nil || m.machine.has(pairs.CutOff) {
			continue
		}
		h := *m.disk.history.Load()
		connected[h.bootstrap] = append(connected[h.bootstrap], m)
		if compareHistories(h, newest[h.bootstrap]) > 0 {
			newest[h.bootstrap] = h
		}
	}
	for bootstrap, members := range connected {
		switch {
		case len(members) <= e.size/2:
		case bootstrap != 0:
			return append(members, connected[0]...), newest[bootstrap]
		case len(connected) == 1:
			return members, history{bootstrap: rand.Uint64() | 1, revisions: []records{{}}}
		}
	}
	return nil, history{}
}

func (e *etcd) leavesOut(m *machine) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	quorum, h := e.quorum()
	return quorum != nil && slices.ContainsFunc(e.members, func(c *etcdClient) bool {
		bootstrap := c.disk.history.Load().bootstrap
		return c.machine == m && c.life.Err() == nil && bootstrap != 0 && bootstrap != h.bootstrap
	})
}

// etcdDisk simulates the files of one member.
type etcdDisk struct {
	addr    string // of the last driver that ran on it; only the test's main goroutine uses it
	history atomic.Pointer[history]
}

func newEtcdDisk() *etcdDisk {
	d := &etcdDisk{}
	d.history.Store(&history{})
	return d
}

func (d *etcdDisk) Clone() *etcdDisk {
	clone := &etcdDisk{addr: d.addr}
	clone.history.Store(d.history.Load())
	return clone
}

// startOn records a change of the driver's address, as a driver with an embedded etcd does at its start (R69).
func (d *etcdDisk) startOn(life context.Context, m *machine) error {
	former := d.addr
	d.addr = m.Addr()
	if former == "" || former == d.addr {
		return nil
	}
	term, err := meta.Campaign(life, newEtcd(1).connect(life, m, d), meta.Candidate{Addr: d.addr}, time.Second)
	if err != nil {
		return err
	}
	defer term.Resign()
	if err := term.Prepare(life); err != nil {
		return err
	}
	return term.Relocate(life)
}
