package daemons

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// trimTime is long enough for the history below the floor to be trimmed.
const trimTime = 3 * time.Minute

// etcdScene is a cluster whose two routers serve the namespace "etcd" through etcd's API.
type etcdScene struct {
	*cluster
	// ctx ends a call that hangs, after an hour of virtual time.
	ctx   context.Context
	admin *pdclient.Client
	// a and b are clients of one router each.
	a, b *clientv3.Client
	// progressEvery, if set, is how often new watches request progress.
	progressEvery time.Duration
}

// withEtcd runs a test in virtual time. Each function in "prepare" may change the site before the cluster starts.
func withEtcd(t *testing.T, stores int, test func(*etcdScene), prepare ...func(*testing.T, *Site)) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		site := NewSite(io.Discard)
		for _, change := range prepare {
			change(t, site)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := &etcdScene{ctx: ctx, cluster: startCluster(t, site, layout{stores: stores, shards: 1, routers: 2})}
		var err error
		s.admin, err = pdclient.Open([]string{s.driver.Addr()}, pdclient.Options{Dial: site.Dial()})
		s.must(err)
		t.Cleanup(func() { s.admin.Close() })
		s.must(s.miructl(ctx, "namespace create etcd --etcd"))
		s.a, s.b = s.newClient(s.routers[0]), s.newClient(s.routers[1])
		test(s)
	})
}

func (s *etcdScene) newClient(routers ...*machine) *clientv3.Client {
	config := clientv3.Config{Logger: zap.NewNop(), DialOptions: []grpc.DialOption{s.site.Dial().Option()}}
	for _, m := range routers {
		config.Endpoints = append(config.Endpoints, m.layout.etcdAddr)
	}
	c, err := clientv3.New(config)
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// dialEtcd returns a connection without the retries of clientv3. Its window is fixed, so an unread stream soon blocks its sender.
func (s *etcdScene) dialEtcd(router *machine, over dial.Func) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+router.layout.etcdAddr, grpc.WithTransportCredentials(insecure.NewCredentials()), over.Option(),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	return conn
}

func (s *etcdScene) put(key, value string, options ...clientv3.OpOption) (revision int64) {
	s.t.Helper()
	r, err := s.a.Put(s.ctx, key, value, options...)
	s.must(err)
	return r.Header.Revision
}

func (s *etcdScene) get(key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	s.t.Helper()
	r, err := s.b.Get(s.ctx, key, options...)
	s.must(err)
	return r
}

func (s *etcdScene) commit(ops ...clientv3.Op) *clientv3.TxnResponse {
	s.t.Helper()
	r, err := s.a.Txn(s.ctx).Then(ops...).Commit()
	s.must(err)
	return r
}

// fill writes the keys k/00000 and so on, 128 in each revision, and returns the last revision.
func (s *etcdScene) fill(n int, options ...clientv3.OpOption) (revision int64) {
	s.t.Helper()
	var puts []clientv3.Op
	for i := range n {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("k/%05d", i), "v", options...))
	}
	for ops := range slices.Chunk(puts, 128) {
		revision = s.commit(ops...).Header.Revision
	}
	return revision
}

func (s *etcdScene) compact(revision int64) {
	s.t.Helper()
	_, err := s.a.Compact(s.ctx, revision)
	s.must(err)
}

func (s *etcdScene) grant(ttl int64) clientv3.LeaseID {
	s.t.Helper()
	lease, err := s.a.Grant(s.ctx, ttl)
	s.must(err)
	return lease.ID
}

// placement is where the etcd's shard is.
type placement struct {
	shard       uint64
	leader      *machine
	leaderID    uint64
	followerIDs []uint64
}

// locate waits until the placement driver knows a leader of the etcd's shard.
func (s *etcdScene) locate() (p placement) {
	s.t.Helper()
	hash := uint32(partition.Of(keyspace.EtcdPrefix("etcd")))
	s.await(time.Second, func() error {
		shards, err := s.admin.ListShards(s.ctx)
		stores, storesErr := s.admin.ListStores(s.ctx)
		p = placement{}
		for _, status := range shards.GetShards() {
			if route := status.Route; route != nil && route.Range.First <= hash && hash <= route.Range.Last {
				p = s.placementOf(route, stores.GetStores())
			}
		}
		if p.leader == nil || !p.leader.Running() {
			return errors.Join(errors.New("the etcd has no leader"), err, storesErr)
		}
		return nil
	})
	return p
}

func (s *etcdScene) placementOf(route *pdpb.Route, stores []*pdpb.StoreStatus) placement {
	p := placement{shard: route.Shard}
	for _, peer := range route.Peers {
		if peer.Id == route.Leader {
			p.leaderID = peer.Store
		} else {
			p.followerIDs = append(p.followerIDs, peer.Store)
		}
	}
	for _, status := range stores {
		for _, m := range s.stores {
			if status.Store.Id == p.leaderID && status.Store.Addr == m.Addr() {
				p.leader = m
			}
		}
	}
	return p
}

// operate repeats a command on the etcd's shard until it succeeds, because a scheduler may be at work there. After
// several faults, the placement driver also waits until the stores are stable.
func (s *etcdScene) operate(command func(placement) string) {
	s.t.Helper()
	s.await(4*time.Second, func() error { return s.miructl(s.ctx, "shard "+command(s.locate())+" --wait") })
}

func (s *etcdScene) transferLeader() {
	s.operate(func(p placement) string { return fmt.Sprint("transfer-leader ", p.shard) })
}

func (s *etcdScene) split() {
	s.operate(func(p placement) string { return fmt.Sprint("split --yes ", p.shard) })
}

func (s *etcdScene) moveLeader() {
	s.operate(func(p placement) string { return fmt.Sprint("move ", p.shard, " --from ", p.leaderID) })
}

func (s *etcdScene) syncAtIntervals() {
	s.must(s.miructl(s.ctx, "config set wal.sync interval --yes"))
	time.Sleep(10 * time.Second) // in virtual time, until the stores have the setting
}

// restart kills machines, and starts them again after a time.
func (s *etcdScene) restart(after time.Duration, machines ...*machine) {
	s.kill(machines)
	time.Sleep(after) // in virtual time
	for _, m := range machines {
		s.must(m.Start(false))
	}
}

// records returns the most records that any replica has of the etcd on these stores.
func (s *etcdScene) records(stores ...*machine) (most int) {
	prefix := keys.AppendData(nil, keyspace.EtcdPrefix("etcd"))
	for _, m := range stores {
		counts := map[engine.Space]int{}
		s.must(m.withDatabase(func(d *database) error {
			return d.eachRecord(func(space engine.Space, key, _ []byte) {
				if bytes.HasPrefix(key, prefix) {
					counts[space]++
					most = max(most, counts[space])
				}
			})
		}))
	}
	return most
}

// awaitOnlyKeys waits until the replicas have two records for each key, and little else: the head, the timer of the
// history, and the floor's own changes.
func (s *etcdScene) awaitOnlyKeys(keys int) {
	s.t.Helper()
	s.await(5*time.Second, func() error {
		if n := s.records(s.stores...); n < 2*keys || n > 2*keys+5 {
			return fmt.Errorf("%d keys have %d records", keys, n)
		}
		return nil
	})
}
