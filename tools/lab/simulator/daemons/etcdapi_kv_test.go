package daemons

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

// The tests in this file and in etcdapi_watch_test.go are about faults that users have reported of etcd and of its replacements.

func TestEtcdConcurrentWritesNeverShareARevision(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		revisions := make([]int64, 200)
		var writers sync.WaitGroup
		for i := range revisions {
			writers.Go(func() {
				r, err := []*clientv3.Client{s.a, s.b}[i%2].Put(s.ctx, fmt.Sprint("k/", i%7), "")
				if err != nil {
					s.t.Error(err)
					return
				}
				revisions[i] = r.Header.Revision
			})
		}
		writers.Wait()
		slices.Sort(revisions)
		for i, revision := range revisions {
			if revision != int64(2+i) {
				s.t.Fatalf("the revisions are %v", revisions)
			}
		}
	})
}

func TestEtcdTxnReadsOneSnapshotAndItsEarlierWrites(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		x, y := clientv3.OpGet("x"), clientv3.OpGet("y")
		s.commit(clientv3.OpPut("x", "0"), clientv3.OpPut("y", "0"))
		var clients sync.WaitGroup
		for i := range 100 {
			clients.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond) // in virtual time, so that writes fall between the steps of reads
				ops, value := []clientv3.Op{x, y}, fmt.Sprint(1+i)
				if i%3 == 0 {
					ops = []clientv3.Op{x, clientv3.OpPut("x", value), y, x, clientv3.OpPut("y", value)}
				}
				r, err := []*clientv3.Client{s.a, s.b}[i%2].Txn(s.ctx).Then(ops...).Commit()
				if err != nil {
					s.t.Error(err)
					return
				}
				var got []string
				for _, response := range r.Responses {
					if read := response.GetResponseRange(); read != nil {
						got = append(got, string(read.Kvs[0].Value))
					}
				}
				if got[0] != got[1] || (len(got) == 3 && (got[0] == value || got[2] != value)) {
					s.t.Errorf("Txn %s has read %q", value, got)
				}
			})
		}
		clients.Wait()
	})
}

// A deposed leader serves for too short a time for the test of faults to meet it.
func TestEtcdReadsConfirmTheLeader(t *testing.T) {
	var wire *wiretap
	withEtcd(t, 3, func(s *etcdScene) {
		s.put("k", "")
		s.get("k") // The router has now checked the stamp, and cached the value.
		for name, read := range map[string]clientv3.Op{
			"get":          clientv3.OpGet("k"),
			"serializable": clientv3.OpGet("k", clientv3.WithSerializable()),
			"Txn":          clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpGet("k")}, nil),
		} {
			time.Sleep(time.Minute) // in virtual time, until the shard is quiesced and sends no heartbeats
			wire.take()
			_, err := s.b.Do(s.ctx, read)
			s.must(err)
			if sent := wire.take(); sent[termCheck]+sent[raftMessage] == 0 {
				s.t.Errorf("%s: the leader has asked no follower", name)
			}
		}
	}, func(t *testing.T, site *Site) { wire = tapNetwork(t, site) })
}

func TestEtcdStatusReportsAVersionOfEtcd(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		status, err := s.a.Status(s.ctx, s.routers[0].layout.etcdAddr)
		if s.must(err); status.Version != "3.7.0" {
			s.t.Errorf("the version is %q", status.Version)
		}
	})
}

func TestEtcdLimitedRangeCountsAllItsKeys(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		revision := s.fill(2500)
		s.commit(clientv3.OpDelete("k/02", clientv3.WithPrefix()))
		for at, want := range map[int64]int64{revision: 2500, 0: 2000} {
			for key, left := "k/", want; left > 0; left -= 700 {
				r := s.get(key, clientv3.WithRange("k0"), clientv3.WithLimit(700), clientv3.WithRev(at))
				if r.Count != left || r.More != (left > 700) {
					s.t.Fatalf("from %q at revision %d: %d keys of %d, more: %t", key, at, r.Count, left, r.More)
				}
				key = string(r.Kvs[len(r.Kvs)-1].Key) + "\x00"
			}
		}
	})
}

func TestEtcdOldReadHasThePresentRevisionInItsHeader(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		old := s.put("k", "old")
		for range 2 { // The second read finds the value in the router's cache.
			now := s.put("k", "new")
			if r := s.get("k", clientv3.WithRev(old)); r.Header.Revision != now || string(r.Kvs[0].Value) != "old" {
				s.t.Errorf("at revision %d: %v", now, r)
			}
		}
	})
}

func TestEtcdTrimmingResumesAfterAFailure(t *testing.T) {
	slowtest.Skip(t)
	withEtcd(t, 3, func(s *etcdScene) {
		const keys = 5000
		s.fill(keys)
		s.commit(clientv3.OpDelete("k/", clientv3.WithPrefix()))
		s.compact(s.put("kept", ""))
		leader := s.locate().leader
		before := s.records(leader)
		time.Sleep(time.Minute - 100*time.Millisecond) // in virtual time, until the first step is near
		for s.records(leader) == before {
			s.must(pause(s.ctx, 5*time.Millisecond))
		}
		s.kill(slices.Concat(s.stores, s.routers))
		if left := s.records(leader); left < keys {
			s.t.Fatalf("only %d of %d records are left, so the failure has come too late", left, before)
		}
		// The followers go on without their leader, and without a router.
		s.restart(10*time.Second, slices.DeleteFunc(slices.Clone(s.stores), func(m *machine) bool { return m == leader })...)
		time.Sleep(time.Minute) // in virtual time
		s.must(leader.Start(false))
		s.awaitOnlyKeys(1)
	})
}

func TestEtcdHistoryIsCompactedAndTrimmedWithoutAClient(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.must(s.miructl(s.ctx, "namespace set etcd --etcd-history 5m"))
		first := s.fill(100)
		s.fill(100)
		s.put("last", "")
		time.Sleep(4 * time.Minute) // in virtual time
		if r := s.get("k/", clientv3.WithPrefix(), clientv3.WithRev(first)); len(r.Kvs) != 100 {
			s.t.Errorf("within the history are %d keys", len(r.Kvs))
		}
		s.awaitOnlyKeys(101)
		if _, err := s.b.Get(s.ctx, "k/00000", clientv3.WithRev(first)); !errors.Is(err, rpctypes.ErrCompacted) {
			s.t.Errorf("beyond the history: %v", err)
		}
	})
}

func TestEtcdStartReadsNoKeysToFindLeases(t *testing.T) {
	var wire *wiretap
	withEtcd(t, 1, func(s *etcdScene) {
		s.fill(300, clientv3.WithLease(s.grant(60)))
		revision := s.put("kept", "", clientv3.WithLease(s.grant(3600)))
		wire.take()
		s.restart(time.Second, slices.Concat(s.routers, s.stores)...)
		time.Sleep(90 * time.Second) // in virtual time, beyond the first lease
		atStart := wire.take()
		time.Sleep(90 * time.Second) // in virtual time
		// Routers also fetch the head in each round of counting. The start may add one round.
		routine := wire.take()[storeRequest+"fetch"]
		for kind, n := range atStart {
			if strings.HasPrefix(kind, storeRequest) && (strings.Contains(kind, "scan") || (strings.Contains(kind, "fetch") && n > routine+routine/8)) {
				s.t.Errorf("the routers have sent %d of %s, and fetch %d times without a start", n, kind, routine)
			}
		}
		if r := s.get("", clientv3.WithPrefix()); r.Count != 1 || r.Header.Revision <= revision {
			s.t.Errorf("%d keys are left at revision %d", r.Count, r.Header.Revision)
		}
		if wire.take()[storeRequest+"scan_page"] == 0 {
			s.t.Error("the test does not see a list's requests")
		}
	}, func(t *testing.T, site *Site) { wire = tapNetwork(t, site) })
}

func TestEtcdLeaseAndTxnTakeManyKeysInOneRevision(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		const keys = 40 * 128
		lease := s.grant(3600)
		if revision := s.fill(keys, clientv3.WithLease(lease)); revision != 1+40 {
			s.t.Fatalf("40 Txns end at revision %d", revision)
		}
		listed, err := s.b.TimeToLive(s.ctx, lease, clientv3.WithAttachedKeys())
		if s.must(err); len(listed.Keys) != keys {
			s.t.Errorf("the lease has %d keys", len(listed.Keys))
		}
		responses := s.watch(s.b, "k/", 0)
		_, err = s.a.Revoke(s.ctx, lease)
		s.must(err)
		if r := <-responses; len(r.GetEvents()) != keys || r.Events[keys-1].Kv.ModRevision != 2+40 {
			s.t.Errorf("the revocation's response has %d events", len(r.GetEvents()))
		}
	})
}

func TestEtcdEveryReplicaChecksTheRevisionsOfATxnsReads(t *testing.T) {
	withEtcd(t, 3, func(s *etcdScene) {
		old := s.put("k", "1")
		now := s.put("k", "2")
		s.compact(now)
		for revision, want := range map[int64]error{old: rpctypes.ErrCompacted, now + 1: rpctypes.ErrFutureRev} {
			if _, err := s.a.Txn(s.ctx).Then(clientv3.OpPut("k", "3"), clientv3.OpGet("k", clientv3.WithRev(revision))).Commit(); !errors.Is(err, want) {
				s.t.Errorf("with a read of revision %d: %v", revision, err)
			}
		}
		for store := 1; store <= 3; store++ {
			if s.locate().leaderID != uint64(store) {
				s.operate(func(p placement) string { return fmt.Sprint("transfer-leader ", p.shard, " --to ", store) })
			}
			if r := s.get("k"); r.Header.Revision != now || string(r.Kvs[0].Value) != "2" {
				s.t.Errorf("store %d has %v", store, r)
			}
		}
	})
}

func TestEtcdStalledLeaderRevokesNoRenewedLease(t *testing.T) {
	slowtest.Skip(t)
	withEtcd(t, 3, func(s *etcdScene) {
		const ttl = 20
		lease := s.grant(ttl)
		s.put("k", "", clientv3.WithLease(lease))
		renewals, err := s.b.KeepAlive(s.ctx, lease)
		s.must(err)
		go func() {
			for range renewals {
			}
		}()
		for _, stall := range []pairs.Trouble{pairs.HungDisk, pairs.Suspended, pairs.CutOff} {
			// The old leader goes on with a timer that is long due.
			end := s.locate().leader.Begin(stall)
			time.Sleep(2 * ttl * time.Second) // in virtual time
			end()
			s.awaitHealth()
			time.Sleep(5 * time.Second) // in virtual time
			if s.get("k").Count != 1 {
				s.t.Fatalf("the lease has not outlasted trouble %d", stall)
			}
		}
	})
}

func TestEtcdLeaseOutlastsAnOutageInWhichItCannotBeRenewed(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		lease := s.grant(10)
		s.put("k", "", clientv3.WithLease(lease))
		s.restart(time.Minute, s.stores...)
		s.await(100*time.Millisecond, func() error {
			_, err := s.b.Get(s.ctx, "k")
			return err
		})
		time.Sleep(3 * time.Second) // in virtual time, until the timer has run
		if _, err := s.b.KeepAliveOnce(s.ctx, lease); err != nil || s.get("k").Count != 1 {
			s.t.Errorf("after the outage: %v", err)
		}
	})
}

func TestEtcdFullQuotaDoesNotBlockCompaction(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.must(s.miructl(s.ctx, "quota set --namespace etcd --storage 1MiB"))
		put := func() error {
			_, err := s.a.Put(s.ctx, "k", strings.Repeat("v", 100_000))
			return err
		}
		s.await(time.Second, func() error {
			if err := put(); !errors.Is(err, rpctypes.ErrNoSpace) {
				return fmt.Errorf("a put beyond the quota gets %w", err)
			}
			return nil
		})
		deleted, err := s.a.Delete(s.ctx, "k")
		s.must(err)
		s.compact(deleted.Header.Revision)
		s.await(time.Second, put)
	})
}
