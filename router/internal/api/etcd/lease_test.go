package etcd

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

func (f *fixture) grant(id, ttl int64) *pb.LeaseGrantResponse {
	f.t.Helper()
	r, err := leaseService{f.server}.LeaseGrant(f.ctx, &pb.LeaseGrantRequest{ID: id, TTL: ttl})
	f.check(err)
	return r
}

func (f *fixture) wantLease(id int64, want string) {
	f.t.Helper()
	r, err := leaseService{f.server}.LeaseTimeToLive(f.ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	f.check(err)
	if got := fmt.Sprintf("%d of %d s, %s", r.TTL, r.GrantedTTL, r.Keys); got != want {
		f.t.Errorf("lease %d has %s, want %s", id, got, want)
	}
}

func (f *fixture) keepAlive() *testStream[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse] {
	s := newTestStream[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse](f.ctx, f.t)
	go func() { s.ended <- leaseService{f.server}.LeaseKeepAlive(s) }()
	return s
}

func TestGrantsHaveEtcdsBounds(t *testing.T) {
	f := open(t, Config{})
	if a, b := f.grant(0, -5), f.grant(0, core.MaxTTL); a.ID <= 0 || a.ID == b.ID || a.TTL != core.MinTTL || b.TTL != core.MaxTTL {
		t.Errorf("the grants gave %v and %v", a, b)
	}
	f.grant(-1, 10)
	for r, want := range map[*pb.LeaseGrantRequest]error{
		{ID: -1, TTL: 10}:      rpctypes.ErrGRPCLeaseExist,
		{TTL: core.MaxTTL + 1}: rpctypes.ErrGRPCLeaseTTLTooLarge,
	} {
		if _, err := (leaseService{f.server}).LeaseGrant(f.ctx, r); !errors.Is(err, want) {
			t.Errorf("%v gave %v, want %v", r, err, want)
		}
	}
}

func TestALeaseLivesWhileItIsRenewed(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		for id, key := range []string{"expires", "revoked"} {
			f.grant(int64(id+1), 10)
			_, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte(key), Lease: int64(id + 1)})
			f.check(err)
		}
		w, s := f.watch(keysFrom("a", "z", 0)), f.keepAlive()
		f.wantLease(1, "9 of 10 s, [expires]")
		_, err := leaseService{f.server}.LeaseRevoke(f.ctx, &pb.LeaseRevokeRequest{ID: 2})
		f.check(err)
		f.shard.advance(6500 * time.Millisecond)
		f.wantLease(1, "3 of 10 s, [expires]")
		s.requests <- &pb.LeaseKeepAliveRequest{ID: 2}
		s.requests <- &pb.LeaseKeepAliveRequest{ID: 1}
		close(s.requests)
		if a, b := s.next(), s.next(); a.ID != 2 || a.TTL != 0 || a.Header.Revision != 4 || b.ID != 1 || b.TTL != 10 || s.end() != nil {
			t.Errorf("the renewals gave %v and %v", a, b)
		}
		f.shard.advance(9500 * time.Millisecond)
		f.wantLease(1, "0 of 10 s, [expires]")
		f.shard.advance(time.Second)
		f.wantLease(1, "-1 of 0 s, []")
		w.want("0: deleted revoked=@0.4.0", "0: deleted expires=@0.5.0")
		if _, err := (leaseService{f.server}).LeaseRevoke(f.ctx, &pb.LeaseRevokeRequest{ID: 1}); !errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
			t.Errorf("revoking an expired lease gave %v", err)
		}
	})
}

func TestRenewalsAreConcurrentAndOutlastAnElection(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		f.grant(1, 10)
		s, elected := f.keepAlive(), make(chan struct{})
		var attempts atomic.Int64
		f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			if attempts.Add(1) > maxRenewals {
				return apply()
			}
			<-elected
			return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "the test refuses it"))
		})
		for range maxRenewals {
			s.requests <- &pb.LeaseKeepAliveRequest{ID: 1}
		}
		synctest.Wait()
		if attempts.Load() != maxRenewals {
			t.Errorf("%d renewals are under way", attempts.Load())
		}
		close(elected)
		for range maxRenewals {
			if r := s.next(); r == nil || r.TTL != 10 {
				t.Fatalf("a renewal gave %v", r)
			}
		}
		failAll(f, kvpb.Reason_REASON_BUSY, false)
		s.requests <- &pb.LeaseKeepAliveRequest{ID: 1}
		if err := s.end(); !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("a lasting overload ended the stream with %v", err)
		}
	})
}

func TestRenewalsBeyondTheirMemoryRunInTurn(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		held := &budget.Budget{Max: 8 * 16 << 10}
		f.server.config.Calls.Held = held
		f.grant(1, 10)
		s, elected := f.keepAlive(), make(chan struct{})
		var attempts atomic.Int64
		f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			attempts.Add(1)
			<-elected
			return apply()
		})
		go func() {
			for range maxRenewals {
				s.requests <- &pb.LeaseKeepAliveRequest{ID: 1}
			}
		}()
		synctest.Wait()
		if attempts.Load() != 6 {
			t.Errorf("%d renewals are under way, want five with memory and the stream's own", attempts.Load())
		}
		close(elected)
		for range maxRenewals {
			if r := s.next(); r == nil || r.TTL != 10 {
				t.Fatalf("a renewal gave %v", r)
			}
		}
		if held.Used() != 0 {
			t.Errorf("%d bytes are still held", held.Used())
		}
	})
}

func TestAllLeasesAreListed(t *testing.T) {
	f := open(t, Config{})
	for id := range int64(maxPageKeys + 1) {
		f.grant(id+1, 60)
	}
	r, err := leaseService{f.server}.LeaseLeases(f.ctx, &pb.LeaseLeasesRequest{})
	f.check(err)
	if len(r.Leases) != maxPageKeys+1 || r.Leases[maxPageKeys].ID != maxPageKeys+1 {
		t.Errorf("the list has %d leases", len(r.Leases))
	}
}
