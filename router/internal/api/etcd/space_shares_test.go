package etcd_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
)

// neighbours is a router on which the tenant shop is greedy, and wiki is not.
type neighbours struct {
	*tenants
	shop, wiki context.Context
	running    sync.WaitGroup
}

func withNeighbours(t *testing.T, c router.Config, ofShop *pdpb.Quota, test func(*neighbours)) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := &neighbours{tenants: openTenantsWith(t, c)}
		n.edit(func(p *pdpb.AccessPolicy) { p.Namespaces[1].Quota = ofShop })
		n.wiki = n.with(n.ticket("wiki"))
		shop, leave := context.WithCancel(n.with(n.ticket("shop")))
		n.shop = shop
		defer n.running.Wait()
		defer leave()
		test(n)
	})
}

// press starts calls, and lets each get as far as it can.
func (n *neighbours) press(calls int, call func()) {
	for range calls {
		n.running.Go(call)
		time.Sleep(100 * time.Microsecond) // in virtual time
	}
}

func (n *neighbours) store(as context.Context, key string, size int) error {
	_, err := n.kv.Put(as, &pb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
	return err
}

func (n *neighbours) load(as context.Context, key string) error {
	_, err := n.kv.Range(as, &pb.RangeRequest{Key: []byte(key)})
	return err
}

func (n *neighbours) count(as context.Context) error {
	_, err := n.kv.Range(as, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
	return err
}

// observe counts a tenant's requests to the stores. The script, if any, answers them.
func (n *neighbours) observe(tenant string, script func(apply func() *kvpb.Response) *kvpb.Response) *atomic.Int64 {
	var requests atomic.Int64
	n.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if wire, _ := r.MarshalVT(); r.GetWait() != nil || !bytes.Contains(wire, []byte(":"+tenant+"__}e")) {
			return nil, false
		}
		requests.Add(1)
		return script(apply), true
	})
	return &requests
}

func unanswered(func() *kvpb.Response) *kvpb.Response { return nil }

// openWatches returns how many watches a stream gets, and the first refusal.
func (n *neighbours) openWatches(as context.Context, most int) (int, string) {
	stream, err := pb.NewWatchClient(n.conn).Watch(as)
	n.must(err)
	for i := range most {
		n.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
		created, err := stream.Recv()
		if n.must(err); created.Canceled {
			return i, created.CancelReason
		}
	}
	return most, ""
}

// firstEvent watches the key k from the first revision on.
func (n *neighbours) firstEvent(as context.Context) error {
	stream, err := pb.NewWatchClient(n.conn).Watch(as)
	n.must(err)
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2}}})
	for {
		if response, err := stream.Recv(); err != nil || len(response.Events) > 0 {
			return err
		}
	}
}

// wantWikiServed makes each kind of call on a new connection. None may wait.
func (n *neighbours) wantWikiServed(valueBytes int) {
	n.t.Helper()
	wiki, cancel := context.WithTimeout(n.wiki, 10*time.Second)
	defer cancel()
	conn, began := n.dialNarrow(), time.Now()
	kv, stream := pb.NewKVClient(conn), n.watchAs(wiki, conn, "w")
	lease, err := pb.NewLeaseClient(conn).LeaseGrant(n.wiki, &pb.LeaseGrantRequest{TTL: 60})
	n.must(err)
	_, err = kv.Put(n.wiki, &pb.PutRequest{Key: []byte("w"), Value: make([]byte, valueBytes), Lease: lease.ID})
	n.must(err)
	event, err := stream.Recv()
	n.must(err)
	list, err := kv.Range(n.wiki, &pb.RangeRequest{Key: []byte("w"), RangeEnd: []byte("x")})
	n.must(err)
	if took := time.Since(began); len(event.Events) != 1 || len(list.Kvs) != 1 || took > 50*time.Millisecond {
		n.t.Errorf("wiki gets %d events and %d keys in %v", len(event.Events), len(list.Kvs), took)
	}
}

func (n *neighbours) wantAtMost(what string, got, most int64) {
	n.t.Helper()
	if got <= 0 || got > most {
		n.t.Errorf("shop gets %d %s, want 1 to %d", got, what, most)
	}
}

// greeds has a row for each thing that a tenant can want too much of. The row presses on it.
var greeds = map[string]struct {
	config router.Config
	quota  *pdpb.Quota
	// small says that wiki gets only what a tenant is sure of while others overdraw the memory.
	small bool
	press func(n *neighbours)
}{
	"storage": {quota: &pdpb.Quota{StorageBytes: 1 << 20}, press: func(n *neighbours) { n.fillQuota() }},
	"rate": {quota: &pdpb.Quota{RequestsPerSecond: 10}, press: func(n *neighbours) {
		began := time.Now()
		for range 50 {
			n.must(n.store(n.shop, "k", 1))
		}
		if took := time.Since(began); took < 3*time.Second {
			n.t.Errorf("shop's 50 puts take only %v", took)
		}
		n.press(100, func() { _ = n.load(n.shop, "k") })
	}},
	"counts": {quota: &pdpb.Quota{RequestsPerSecond: 20}, press: func(n *neighbours) {
		for i := range 32 {
			txn := &pb.TxnRequest{}
			for j := range 128 {
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: fmt.Append(nil, i, j)}}})
			}
			_, err := n.kv.Txn(n.shop, txn)
			n.must(err)
			time.Sleep(10 * time.Second) // in virtual time
		}
		var counts int64
		for began := time.Now(); time.Since(began) < time.Second && counts < 100; counts++ {
			n.must(n.store(n.shop, "k", 1))
			// No count of this range is remembered.
			_, err := n.kv.Range(n.shop, &pb.RangeRequest{Key: []byte{0}, RangeEnd: fmt.Append(nil, "z", counts), CountOnly: true})
			n.must(err)
		}
		n.wantAtMost("counts of 4,096 keys in a second", counts, 12)
	}},
	"bytes of events": {quota: &pdpb.Quota{BytesPerSecond: 1 << 20}, press: func(n *neighbours) {
		stream, err := pb.NewWatchClient(n.conn).Watch(n.shop)
		n.must(err)
		n.must(n.store(n.shop, "k", 100<<10))
		for range 100 {
			create := &pb.WatchCreateRequest{Key: []byte("k")}
			n.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
			_, err = stream.Recv()
			n.must(err)
		}
		n.must(n.store(n.shop, "k", 100<<10))
		var events atomic.Int64
		n.press(1, func() {
			for _, err := stream.Recv(); err == nil; _, err = stream.Recv() {
				events.Add(1)
			}
		})
		time.Sleep(time.Second) // in virtual time
		n.wantAtMost("events of 100 KiB in a second", events.Load(), 25)
	}},
	"watches over the quota": {quota: &pdpb.Quota{Watches: 10}, press: func(n *neighbours) {
		for range 2 { // The second stream gets the places of the first.
			stream, leave := context.WithCancel(n.shop)
			if got, why := n.openWatches(stream, 20); got != 10 || !strings.Contains(why, "quota of 10 watches") {
				n.t.Errorf("shop gets %d watches, and then %q", got, why)
			}
			leave()
		}
	}},
	"watches": {config: router.Config{MaxWatches: 64}, press: func(n *neighbours) {
		n.openWatches(n.shop, 56)
		n.wantStatus(n.firstEvent(n.shop), codes.Unavailable, "--max-watches")
	}},
	"streams": {config: router.Config{MaxWatches: 64, EtcdMaxClients: 64, MaxInflightBytes: 8 << 20}, press: func(n *neighbours) {
		refusals := make(chan error, 700)
		n.press(cap(refusals), func() {
			stream, err := pb.NewWatchClient(n.conn).Watch(n.shop)
			if err == nil {
				_, err = stream.Recv()
			}
			refusals <- err
		})
		n.wantStatus(<-refusals, codes.Unavailable, "too many gRPC calls")
	}},
	"connections": {config: router.Config{EtcdMaxClients: 32}, press: func(n *neighbours) {
		for range 32 {
			conn := n.dialNarrow()
			if _, err := pb.NewKVClient(conn).Range(n.shop, &pb.RangeRequest{Key: []byte("k")}); err != nil {
				conn.Close()
			}
		}
	}},
	"requests in flight": {config: router.Config{MaxInflight: 64}, press: func(n *neighbours) {
		n.observe("shop", unanswered)
		n.press(100, func() { _ = n.store(n.shop, "k", 1) })
	}},
	"large requests": {config: router.Config{MaxInflight: 2048, MaxInflightBytes: 16 << 20}, press: func(n *neighbours) {
		n.observe("shop", unanswered)
		n.press(20, func() { _ = n.store(n.shop, "k", 1<<20) })
	}},
	"large JSON requests": {config: router.Config{MaxInflight: 2048, MaxInflightBytes: 16 << 20}, press: func(n *neighbours) {
		post := func(as context.Context, ticket string) (code int) {
			body := `{"key":"aw==","value":"` + base64.StdEncoding.EncodeToString(make([]byte, 300<<10)) + `"}`
			r, _ := http.NewRequestWithContext(as, http.MethodPost, "http://"+n.Router.EtcdAddr()+"/v3/kv/put", strings.NewReader(body))
			r.Header.Set("Authorization", ticket)
			r.Close = true
			if response, err := nettest.HTTPClient().Do(r); err == nil {
				defer response.Body.Close()
				return response.StatusCode
			}
			return 0
		}
		shop, wiki := n.ticket("shop"), n.ticket("wiki")
		n.observe("shop", unanswered)
		n.press(12, func() { post(n.shop, shop) })
		if code := post(n.wiki, wiki); code != http.StatusOK {
			n.t.Errorf("wiki's put gets %d", code)
		}
	}},
	"lists": {press: func(n *neighbours) {
		var scans atomic.Int64
		n.must(n.count(n.shop))
		n.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return nil, bytes.Contains(r.GetScanPage().GetStart(), []byte("shop")) && scans.Add(1) > 0
		})
		n.press(100, func() { _ = n.count(n.shop) })
		n.wantAtMost("scans at once", scans.Load(), 8)
		n.must(n.store(n.shop, "k", 1))
	}},
	"unread replies": {config: router.Config{MaxHeldBytes: 16 << 20}, press: func(n *neighbours) {
		n.must(n.store(n.shop, "k", 1<<20))
		conn := n.dialNarrow()
		n.press(20, func() {
			if stream, err := conn.NewStream(n.shop, &grpc.StreamDesc{}, "/etcdserverpb.KV/Range"); err == nil {
				_ = stream.SendMsg(&pb.RangeRequest{Key: []byte("k")})
			}
		})
	}},
	"unread events": {config: router.Config{MaxHeldBytes: 16 << 20}, small: true, press: func(n *neighbours) {
		paused, conn := n.watchAs(n.wiki, n.dialNarrow(), "p"), n.dialNarrow()
		n.must(n.store(n.wiki, "p", 100<<10))
		for range 2 { // The first overdraft is ended by closing shop's connection.
			time.Sleep(4 * time.Second) // in virtual time
			for range 300 {
				n.watchAs(n.shop, conn, "k")
			}
			for range 6 {
				n.must(n.store(n.shop, "k", 30<<10))
				time.Sleep(10 * time.Millisecond) // in virtual time
			}
			if used := n.Metric(n.t, unsentBytes); used < 16<<20 {
				n.t.Fatalf("shop holds only %v bytes", used)
			}
			conn = n.dialNarrow()
		}
		_, err := paused.Recv()
		n.must(err)
	}},
	"recent events and cached values": {press: func(n *neighbours) {
		n.watchAs(n.wiki, n.conn, "other")
		n.watchAs(n.shop, n.conn, "other")
		n.must(n.store(n.wiki, "k", 100))
		for range 40 {
			time.Sleep(10 * time.Millisecond) // in virtual time
			n.must(n.store(n.shop, "k", 1<<20))
		}
		requests := n.observe("wiki", func(apply func() *kvpb.Response) *kvpb.Response { return apply() })
		if n.must(n.load(n.wiki, "k")); requests.Load() != 1 {
			n.t.Errorf("wiki's get takes %d requests", requests.Load())
		}
		n.must(n.firstEvent(n.wiki))
		if pages := n.Metric(n.t, "miruvor_router_etcd_watch_old_pages_total"); pages != 0 {
			n.t.Errorf("wiki's watch reads %v pages again", pages)
		}
	}},
}

func TestAGreedyTenantLeavesRoomForAnother(t *testing.T) {
	for name, greed := range greeds {
		t.Run(name, func(t *testing.T) {
			withNeighbours(t, greed.config, greed.quota, func(n *neighbours) {
				greed.press(n)
				if greed.small {
					n.wantWikiServed(50 << 10)
				} else {
					n.wantWikiServed(1 << 20)
				}
			})
		})
	}
}

// fillQuota overwrites one key, so that history takes most of shop's quota.
func (n *neighbours) fillQuota() {
	var err error
	for i := 0; err == nil && i < 100; i++ {
		time.Sleep(100 * time.Millisecond) // in virtual time
		err = n.store(n.shop, "k", 50<<10)
	}
	n.wantError(rpctypes.ErrGRPCNoSpace)(nil, err)
}

func (n *neighbours) hasAlarm(as context.Context) bool {
	maintenance := pb.NewMaintenanceClient(n.conn)
	list, err := maintenance.Alarm(as, &pb.AlarmRequest{})
	n.must(err)
	status, err := maintenance.Status(as, &pb.StatusRequest{})
	n.must(err)
	return len(list.Alarms) == 1 && list.Alarms[0].Alarm == pb.AlarmType_NOSPACE && strings.Contains(fmt.Sprint(status.Errors), "alarm:NOSPACE")
}

func TestAFullQuotaIsAnAlarmThatClearsItself(t *testing.T) {
	withNeighbours(t, router.Config{}, &pdpb.Quota{StorageBytes: 1 << 20}, func(n *neighbours) {
		leases := pb.NewLeaseClient(n.conn)
		lease, err := leases.LeaseGrant(n.shop, &pb.LeaseGrantRequest{TTL: 600})
		n.must(err)
		n.must(n.store(n.shop, "old", 1))
		n.fillQuota()
		n.wantError(rpctypes.ErrGRPCNoSpace)(leases.LeaseGrant(n.shop, &pb.LeaseGrantRequest{TTL: 600}))
		if shop, wiki := n.hasAlarm(n.shop), n.hasAlarm(n.wiki); !shop || wiki {
			t.Errorf("shop has the alarm: %v, and wiki: %v", shop, wiki)
		}
		shop := n.client("shop", "shop")
		_, err = shop.KeepAliveOnce(n.t.Context(), clientv3.LeaseID(lease.ID))
		n.must(err)
		_, err = shop.Delete(n.t.Context(), "old")
		n.must(err)
		_, err = shop.Compact(n.t.Context(), 2)
		n.must(err)

		time.Sleep(4 * time.Minute)  // without any call
		n.must(n.load(n.shop, "k"))  // The fake store fires timers when it is asked.
		time.Sleep(11 * time.Second) // in virtual time
		if list, err := shop.AlarmList(n.t.Context()); err != nil || len(list.Alarms) > 0 {
			t.Errorf("the alarms are still %v, %v", list, err)
		}
		n.must(n.store(n.shop, "k", 50<<10))
	})
}

func TestWatchesAndLeasesSurviveARateQuota(t *testing.T) {
	withNeighbours(t, router.Config{}, &pdpb.Quota{RequestsPerSecond: 10, BytesPerSecond: 10 << 10}, func(n *neighbours) {
		shop := n.client("shop", "shop")
		n.must(n.store(n.shop, "k", 200<<10)) // The debt lasts longer than a call waits.
		n.wantError(rpctypes.ErrGRPCRequestTooManyRequests)(nil, n.load(n.shop, "absent"))
		n.wantStatus(n.firstEvent(n.shop), codes.Unavailable, "rate quota") // the only code after which etcd's client tries again
		time.Sleep(time.Minute)                                             // in virtual time
		n.must(n.firstEvent(n.shop))

		time.Sleep(time.Minute) // pays for the event
		lease, err := shop.Grant(n.t.Context(), 5)
		n.must(err)
		_, err = shop.KeepAlive(n.t.Context(), lease.ID)
		n.must(err)
		end := time.Now().Add(20 * time.Second)
		n.press(100, func() {
			for time.Now().Before(end) {
				_ = n.load(n.shop, "absent")
			}
		})
		n.running.Wait()
		if left, err := shop.TimeToLive(n.t.Context(), lease.ID); err != nil || left.TTL < 0 {
			t.Errorf("the lease has ended: %v", err)
		}
	})
}
