package daemons

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/coord"
)

func (s *etcdScene) setQuota(flags string) {
	s.t.Helper()
	s.must(s.miructl(s.ctx, "quota set "+flags))
	time.Sleep(5 * time.Second) // in virtual time, until the routers have divided and measured it
}

func TestEtcdSessionOutlivesListsAboveItsQuota(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		for i := range 12 {
			s.put(fmt.Sprint("large/", i), strings.Repeat("v", 100<<10))
		}
		session, err := concurrency.NewSession(s.a, concurrency.WithTTL(5))
		s.must(err)
		defer session.Close()
		s.put("leader", "me", clientv3.WithLease(session.Lease()))
		s.setQuota("--namespace etcd --requests 5000 --bytes 100KiB")
		var lists sync.WaitGroup
		for range 3 {
			lists.Go(func() {
				ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
				defer cancel()
				if _, err := s.a.Get(ctx, "large/", clientv3.WithPrefix()); err != nil {
					t.Errorf("a list gets %v", err)
				}
			})
		}
		for range 40 {
			time.Sleep(time.Second) // in virtual time
			s.put("small", "v")
		}
		lists.Wait()
		s.put("debt", strings.Repeat("v", 1400<<10))
		time.Sleep(time.Minute) // in virtual time
		if s.get("leader").Count != 1 {
			t.Error("the session has ended")
		}
	})
}

func TestALockOutlivesANeighboursDebt(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		kv := s.open()
		lock, err := coord.NewMutex(kv, "lock", coord.Options{TTL: 5 * time.Second}).Lock(s.ctx)
		s.must(err)
		s.setQuota("--cluster --bytes 10KiB")
		for _, neighbour := range []*clientv3.Client{s.a, s.b} {
			_, err = neighbour.Put(s.ctx, "debt", strings.Repeat("v", 300<<10))
			s.must(err)
		}
		time.Sleep(2 * time.Minute) // in virtual time
		s.must(errors.Join(lock.Err(), lock.Release(s.ctx)))
	})
}

func TestEtcdPutsThatKeepTheValueStayWithinTheQuota(t *testing.T) {
	const quota, size = 16 << 20, 256 << 10
	withEtcd(t, 1, func(s *etcdScene) {
		s.setQuota(fmt.Sprint("--namespace etcd --storage ", quota))
		s.put("k", strings.Repeat("v", size))
		var copies atomic.Int64
		var clients sync.WaitGroup
		for range 32 {
			clients.Go(func() {
				for copies.Load()*size < 4*quota {
					if _, err := s.a.Put(s.ctx, "k", "", clientv3.WithIgnoreValue()); err != nil {
						if !errors.Is(err, rpctypes.ErrNoSpace) {
							t.Error(err)
						}
						return
					}
					copies.Add(1)
				}
			})
		}
		clients.Wait()
		if stored := (1 + copies.Load()) * size; stored < quota-size || stored > quota+quota/8+size {
			t.Errorf("the etcd stores %d KiB, and its quota is %d KiB", stored>>10, quota>>10)
		}
	})
}

func TestEtcdPutsThatKeepTheValueCountAsBytes(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.put("k", strings.Repeat("v", 100<<10))
		s.setQuota("--namespace etcd --bytes 100KiB")
		began := time.Now()
		for range 10 {
			s.put("k", "", clientv3.WithIgnoreValue())
		}
		if took := time.Since(began); took < 7*time.Second {
			t.Errorf("ten seconds' worth of copies take %v", took)
		}
	})
}

func TestEtcdBeginsWithAQuota(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		expect := func(want int64) {
			status, err := s.a.Status(s.ctx, s.routers[0].layout.etcdAddr)
			if s.must(err); status.DbSizeQuota != want {
				t.Errorf("the quota is %d, want %d", status.DbSizeQuota, want)
			}
		}
		expect(2 << 30)
		s.setQuota("--namespace etcd --requests 5000")
		expect(2 << 30)
		s.setQuota("--namespace etcd --storage 0")
		expect(0)
	})
}

func TestEtcdRefusesAQuotaOfAPrefix(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		_, err := s.admin.EditAccess(s.ctx, func(p *pdpb.AccessPolicy) error {
			p.Users = append(p.Users, &pdpb.User{Name: "team", Namespace: "etcd", Grants: []*pdpb.Grant{{Prefix: []byte("team/"), Write: true}}})
			return nil
		})
		s.must(err)
		if err := s.miructl(s.ctx, "quota set team --storage 200KiB"); !strings.Contains(fmt.Sprint(err), "quota set --namespace etcd") {
			t.Errorf("got %v, want a refusal with its remedy", err)
		}
	})
}
