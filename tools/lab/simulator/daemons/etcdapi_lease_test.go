package daemons

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
	"github.com/miruvor/miruvor/tools/internal/pairs"
	"github.com/miruvor/miruvor/tools/lab/simulator/etcdcompare"
)

// outages keep the owners of leases from renewing them for a time.
var outages = map[string]func(*etcdScene, time.Duration){
	"lost majority":   func(s *etcdScene, d time.Duration) { s.troubleFor(d, pairs.Suspended, s.followers()...) },
	"paused stores":   func(s *etcdScene, d time.Duration) { s.troubleFor(d, pairs.Suspended, s.stores...) },
	"hung disks":      func(s *etcdScene, d time.Duration) { s.troubleFor(d, pairs.HungDisk, s.stores...) },
	"stopped stores":  func(s *etcdScene, d time.Duration) { s.restart(d, s.stores...) },
	"stopped routers": func(s *etcdScene, d time.Duration) { s.restart(d, s.routers...) },
	"read-only mode": func(s *etcdScene, d time.Duration) {
		s.must(s.miructl(s.ctx, "cluster mode read-only"))
		time.Sleep(d) // in virtual time
		s.must(s.miructl(s.ctx, "cluster mode read-write"))
	},
	"repeated outages": func(s *etcdScene, d time.Duration) {
		for range 4 {
			s.troubleFor(d, pairs.CutOff, s.stores[1:]...)
			time.Sleep(1500 * time.Millisecond) // in virtual time
		}
	},
}

func (s *etcdScene) troubleFor(d time.Duration, trouble pairs.Trouble, machines ...*machine) {
	for _, m := range machines {
		defer m.Begin(trouble)()
	}
	time.Sleep(d) // in virtual time
}

func (s *etcdScene) followers() []*machine {
	leader := s.locate().leader
	return slices.DeleteFunc(slices.Clone(s.stores), func(m *machine) bool { return m == leader })
}

func (s *etcdScene) outlive(outage string, length time.Duration) etcdcompare.Survivors {
	return s.healthyServer().Outlive(s.t, func() { outages[outage](s, length) })
}

func (s *etcdScene) healthyServer() etcdcompare.Server {
	s.awaitHealth()
	return etcdcompare.Server{Routers: [2]*grpc.ClientConn{s.dialEtcd(s.routers[0], s.site.Dial()), s.dialEtcd(s.routers[1], s.site.Dial())}}
}

func forEachOutage(t *testing.T, test func(s *etcdScene, outage string)) {
	for _, outage := range slices.Sorted(maps.Keys(outages)) {
		t.Run(outage, func(t *testing.T) {
			if outage != "lost majority" {
				slowtest.Skip(t)
			}
			withEtcd(t, 3, func(s *etcdScene) { test(s, outage) })
		})
	}
}

func TestEtcdLeasesOutliveAnOutageAsInTheEmbeddedEtcd(t *testing.T) {
	slowtest.Skip(t)
	const length = 8 * time.Second
	want := etcdcompare.RecordOutage(t, length)
	withEtcd(t, 3, func(s *etcdScene) {
		if got := s.outlive("stopped stores", length); got != want {
			s.t.Errorf("got %+v, and etcd has %+v", got, want)
		}
	})
}

func TestEtcdLeasesOutliveAFullQuotaAsInTheEmbeddedEtcd(t *testing.T) {
	slowtest.Skip(t)
	want := etcdcompare.RecordFullQuota(t)
	withEtcd(t, 1, func(s *etcdScene) {
		s.setQuota(fmt.Sprint("--namespace etcd --requests 1000 --bytes 10MiB --storage ", etcdcompare.QuotaBytes))
		if got := s.healthyServer().OutliveFullQuota(s.t); got != want || got.Renewed != etcdcompare.Owners {
			s.t.Errorf("got %+v, and etcd has %+v", got, want)
		}
	})
}

func TestEtcdOutagesEndOnlyAbandonedLeases(t *testing.T) {
	forEachOutage(t, func(s *etcdScene, outage string) {
		for _, length := range []time.Duration{6 * time.Second, 8 * time.Second, 10 * time.Second, 25 * time.Second} {
			if got := s.outlive(outage, length); got != (etcdcompare.Survivors{Renewed: etcdcompare.Owners}) {
				s.t.Errorf("after %v: %+v", length, got)
			}
		}
	})
}

func TestEtcdAbandonedLeaseEndsOnTimeOrAfterBoundedExtensions(t *testing.T) {
	withEtcd(t, 3, func(s *etcdScene) {
		const ttl = 5 * time.Second
		lifetime := func(meanwhile func()) time.Duration {
			began := time.Now()
			s.put("k", "", clientv3.WithLease(s.grant(int64(ttl.Seconds()))))
			for s.get("k").Count == 1 && time.Since(began) < 2*time.Minute {
				meanwhile()
			}
			return time.Since(began)
		}
		s.transferLeader()
		if lived := lifetime(func() { time.Sleep(100 * time.Millisecond) }); lived < ttl || lived > ttl+time.Second { // in virtual time
			s.t.Errorf("a lease that was granted after the last election has lived for %v", lived)
		}
		if lived := lifetime(func() {
			s.transferLeader()
			time.Sleep(2 * time.Second) // in virtual time
		}); lived < ttl+10*time.Second || lived > ttl+65*time.Second {
			s.t.Errorf("among elections a lease has lived for %v", lived)
		}
	})
}

func TestAHolderKeepsItsLockThroughOutagesThatEndPlainTTLs(t *testing.T) {
	forEachOutage(t, func(s *etcdScene, outage string) {
		kv := s.open()
		mutex := coord.NewMutex(kv, "lock", coord.Options{})
		first, err := mutex.Lock(s.ctx)
		s.must(err)
		_, err = kv.Put(s.ctx, []byte("cache"), nil, client.TTL(10*time.Second))
		s.must(err)
		_, err = kv.Put(s.ctx, []byte("abandoned"), nil, client.Lease(10*time.Second))
		s.must(err)
		won := make(chan *coord.Claim, 1)
		go func() {
			next, _ := mutex.Lock(s.ctx)
			won <- next
		}()

		outages[outage](s, 20*time.Second)
		if !errors.Is(first.Err(), coord.ErrLapsed) {
			s.t.Errorf("safety violation: a claim that could not be renewed has the error %v", first.Err())
		}
		time.Sleep(3 * time.Second) // in virtual time, in which the waiter is alone
		resumed, err := first.Resume(s.ctx)
		s.must(err)
		s.must(s.lacks(kv, "cache"))
		s.await(time.Second, func() error { return s.lacks(kv, "abandoned") })
		time.Sleep(15 * time.Second) // in virtual time, beyond the TTL
		if resumed.Err() != nil || resumed.Fence() != first.Fence() || len(won) > 0 {
			s.t.Fatalf("the claim has the error %v and the fence %d after %d; %d waiters have won", resumed.Err(), resumed.Fence(), first.Fence(), len(won))
		}

		s.must(first.Release(s.ctx))
		next := <-won
		if next == nil || resumed.Err() == nil || next.Fence() <= first.Fence() {
			s.t.Fatalf("safety violation: after the release the resumed claim has the error %v, and the waiter %v", resumed.Err(), next)
		}
		s.must(next.Release(s.ctx))
	})
}

func (s *etcdScene) lacks(kv *client.Client, key string) error {
	_, found, err := kv.Get(s.ctx, []byte(key))
	if found {
		return fmt.Errorf("the key %q still exists", key)
	}
	return err
}
