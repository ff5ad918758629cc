package etcd

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func keyRange(key, end string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
}

// showKVs writes each key as key=value@create.mod.version.
func showKVs(kvs ...*mvccpb.KeyValue) string {
	var parts []string
	for _, kv := range kvs {
		if kv != nil {
			parts = append(parts, fmt.Sprintf("%s=%s@%d.%d.%d", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version))
		}
	}
	return strings.Join(parts, " ")
}

func wantKVs(t *testing.T, kvs []*mvccpb.KeyValue, want string) {
	t.Helper()
	if got := showKVs(kvs...); got != want {
		t.Errorf("got the keys %q, want %q", got, want)
	}
}

func TestWritesReturnThePreviousValues(t *testing.T) {
	f := open(t, Config{})
	for _, want := range []string{"", "a=v@2.2.1"} {
		r, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("a"), Value: []byte("v"), PrevKv: true})
		f.check(err)
		wantKVs(t, []*mvccpb.KeyValue{r.PrevKv}, want)
	}
	f.put("b", "w")
	wantKVs(t, f.get(keyRange("a", "\x00")).Kvs, "a=v@2.3.2 b=w@4.4.1")
	r, err := f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("c"), PrevKv: true})
	f.check(err)
	wantKVs(t, r.PrevKvs, "a=v@2.3.2 b=w@4.4.1")
	if r.Deleted != 2 || r.Header.Revision != 5 || f.delete("a", "c") != 5 {
		t.Errorf("the deletion gave %v, or a second one took a revision", r)
	}
}

func putOp(key, value string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

func getOp(req *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: req}}
}

func deleteOp(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func txnOp(req *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: req}}
}

func txnWith(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }

// kubernetesUpdate puts a key if it has the given revision, and reads it otherwise.
func kubernetesUpdate(key string, revision int64) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte(key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}},
		Success: []*pb.RequestOp{putOp(key, "new")}, Failure: []*pb.RequestOp{getOp(keyRange(key, ""))},
	}
}

func (f *fixture) txn(req *pb.TxnRequest) *pb.TxnResponse {
	f.t.Helper()
	r, err := f.kv.Txn(f.ctx, req)
	f.check(err)
	return r
}

func TestTheReadsOfATxnSeeItsEarlierWritesAndNoLaterOnes(t *testing.T) {
	f := open(t, Config{})
	other, all := attach(t, f.shard, Config{}), getOp(keyRange("a", "z"))
	f.put("a", "1")
	f.put("b", "1")
	f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		f.shard.intercept(nil)
		defer other.put("d", "later")
		defer other.delete("a", "z")
		return apply()
	})
	r := f.txn(txnWith(all, putOp("a", "2"), all, txnOp(txnWith(deleteOp("b", ""), all)), putOp("c", "1"), all))
	wantKVs(t, r.Responses[0].GetResponseRange().Kvs, "a=1@2.2.1 b=1@3.3.1")
	wantKVs(t, r.Responses[2].GetResponseRange().Kvs, "a=2@2.4.2 b=1@3.3.1")
	wantKVs(t, r.Responses[3].GetResponseTxn().Responses[1].GetResponseRange().Kvs, "a=2@2.4.2")
	wantKVs(t, r.Responses[5].GetResponseRange().Kvs, "a=2@2.4.2 c=1@4.4.1")
	if first := r.Responses[0].GetResponseRange().Header.Revision; first != 3 || r.Header.Revision != 4 {
		t.Errorf("the first read has revision %d, and the Txn %d", first, r.Header.Revision)
	}
}

func TestARouterComparesLikeTheCommand(t *testing.T) {
	f := open(t, Config{})
	f.put("a", "1")
	f.put("b", "2")
	f.put("b", "2")
	f.put("c", "3")
	f.delete("c", "")
	for _, span := range []string{"a", "b", "c", "a z", "c z", "b \x00", "z a"} {
		key, end, _ := strings.Cut(span, " ")
		for n := range 5 * 4 * 4 {
			c := &pb.Compare{Key: []byte(key), RangeEnd: []byte(end), Target: pb.Compare_CompareTarget(n % 5), Result: pb.Compare_CompareResult(n / 5 % 4)}
			switch number := int64(n / 20); c.Target {
			case pb.Compare_VERSION:
				c.TargetUnion = &pb.Compare_Version{Version: number}
			case pb.Compare_CREATE:
				c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: number}
			case pb.Compare_VALUE:
				c.TargetUnion = &pb.Compare_Value{Value: fmt.Append(nil, number)}
			default:
				c.TargetUnion = &pb.Compare_ModRevision{ModRevision: number}
			}
			reading := f.txn(&pb.TxnRequest{Compare: []*pb.Compare{c}})
			writing := f.txn(&pb.TxnRequest{Compare: []*pb.Compare{c}, Success: []*pb.RequestOp{deleteOp("absent", "")}})
			if reading.Succeeded != writing.Succeeded {
				t.Errorf("%v gives %t in a Txn that only reads", c, reading.Succeeded)
			}
		}
	}
}

func TestTheUsualCallsTakeFewRoundTrips(t *testing.T) {
	f := open(t, Config{})
	f.put("a", "1")
	reads := &pb.TxnRequest{Compare: kubernetesUpdate("b", 0).Compare, Success: []*pb.RequestOp{getOp(keyRange("a", "")), getOp(keyRange("c", ""))}}
	for _, c := range []struct {
		name string
		call func()
		want int
	}{
		{"a first get", func() { f.get(keyRange("a", "")) }, 2},
		{"a cached get", func() { f.get(keyRange("a", "")) }, 1},
		{"a get of an absent key", func() { f.get(keyRange("b", "")) }, 1},
		{"a Txn that only reads", func() { f.txn(reads) }, 1},
		{"a cached list", func() { f.get(keyRange("a", "z")) }, 3},
		{"an update that fails", func() { f.txn(kubernetesUpdate("a", 1)) }, 2},
		{"an update", func() { f.txn(kubernetesUpdate("a", 2)) }, 1},
	} {
		if got, _ := f.shard.cost(c.call); got != c.want {
			t.Errorf("%s takes %d round trips, want %d", c.name, got, c.want)
		}
	}
}

func TestBadRequestsGetEtcdsErrors(t *testing.T) {
	f := open(t, Config{MaxTxnOps: 3})
	f.put("a", "1")
	f.compact(f.put("a", "2"))
	at := func(revision int64) *pb.RequestOp {
		return getOp(&pb.RangeRequest{Key: []byte("a"), Revision: revision})
	}
	put := func(p *pb.PutRequest) *pb.RequestOp {
		p.Key = []byte("b")
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p}}
	}
	for i, c := range []struct {
		txn  *pb.TxnRequest
		want error
	}{
		{txnWith(putOp("", "")), rpctypes.ErrGRPCEmptyKey},
		{txnWith(deleteOp("", "z")), rpctypes.ErrGRPCEmptyKey},
		{&pb.TxnRequest{Compare: []*pb.Compare{{}}}, rpctypes.ErrGRPCEmptyKey},
		{txnWith(&pb.RequestOp{}), rpctypes.ErrGRPCKeyNotFound},
		{txnWith(getOp(&pb.RangeRequest{Key: []byte("a"), SortOrder: 9})), rpctypes.ErrGRPCInvalidSortOption},
		{txnWith(at(0), txnOp(txnWith(at(0), at(0)))), rpctypes.ErrGRPCTooManyOps},
		{txnWith(putOp("b", ""), deleteOp("a", "c")), rpctypes.ErrGRPCDuplicateKey},
		{txnWith(put(&pb.PutRequest{IgnoreValue: true})), rpctypes.ErrGRPCKeyNotFound},
		{txnWith(put(&pb.PutRequest{IgnoreValue: true, Value: []byte("v")})), rpctypes.ErrGRPCValueProvided},
		{txnWith(put(&pb.PutRequest{IgnoreLease: true, Lease: 1})), rpctypes.ErrGRPCLeaseProvided},
		{txnWith(put(&pb.PutRequest{Lease: 1})), rpctypes.ErrGRPCLeaseNotFound},
		{txnWith(put(&pb.PutRequest{Lease: 1, IgnoreValue: true})), rpctypes.ErrGRPCLeaseNotFound},
		{txnWith(put(&pb.PutRequest{Value: make([]byte, 2<<20)})), rpctypes.ErrGRPCRequestTooLarge},
		{txnWith(at(2)), rpctypes.ErrGRPCCompacted},
		{txnWith(at(4)), rpctypes.ErrGRPCFutureRev},
		{txnWith(putOp("b", ""), at(2)), rpctypes.ErrGRPCCompacted},
		{txnWith(putOp("b", ""), at(4)), rpctypes.ErrGRPCFutureRev},
	} {
		if _, err := f.kv.Txn(f.ctx, c.txn); !errors.Is(err, c.want) {
			t.Errorf("case %d: got %v, want %v", i, err, c.want)
		}
	}
	wantKVs(t, f.get(keyRange("a", "z")).Kvs, "a=2@2.3.2")
}

// refuse returns a hook that fails some requests.
func refuse(reason kvpb.Reason, applies func(*kvpb.Request) bool) hook {
	return func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		if applies(r) {
			return kvpb.ErrorResponse(kvpb.Detail(reason, "injected"))
		}
		return apply()
	}
}

func TestAnAppliedWriteIsNeverReportedAsRefused(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		f.put("a", "1")
		for number := range kvpb.Reason_name {
			reason := kvpb.Reason(number)
			f.shard.intercept(refuse(reason, func(r *kvpb.Request) bool { return r.GetFetch() != nil }))
			_, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("a"), PrevKv: true})
			if !errors.Is(err, rpctypes.ErrGRPCTimeout) && (status.Code(err) != codes.Unknown || !strings.Contains(err.Error(), "has been applied")) {
				t.Errorf("after %v, the put fails with %v", reason, err)
			}
		}
		f.shard.intercept(refuse(kvpb.Reason_REASON_BUSY, func(r *kvpb.Request) bool { return r.GetFetch() != nil }))
		if _, err := f.kv.Txn(f.ctx, kubernetesUpdate("a", 1)); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Errorf("a Txn that has changed nothing fails with %v", err)
		}
	})
}

func TestACallOutlastsAShortOverload(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		overload := func(lasting time.Duration) {
			end := time.Now().Add(lasting)
			f.shard.intercept(refuse(kvpb.Reason_REASON_BUSY, func(*kvpb.Request) bool { return time.Now().Before(end) }))
		}
		overload(time.Second)
		if revision := f.put("a", "1"); revision != 2 {
			t.Errorf("the first put has the revision %d", revision)
		}
		overload(time.Second)
		if got := f.get(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}); got.Count != 1 {
			t.Errorf("the list has %d keys", got.Count)
		}

		overload(time.Hour)
		began := time.Now()
		if _, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("a")}); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) || time.Since(began) > busyPatience {
			t.Errorf("a lasting overload gives %v after %v", err, time.Since(began))
		}

		attempts := 0
		f.shard.intercept(func(*kvpb.Request, func() *kvpb.Response) *kvpb.Response {
			attempts++
			inDoubt := kvpb.Detail(kvpb.Reason_REASON_BUSY, "injected")
			inDoubt.Kind = kvpb.Kind_KIND_UNKNOWN
			return kvpb.ErrorResponse(inDoubt)
		})
		if _, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("a")}); !errors.Is(err, rpctypes.ErrGRPCTimeout) || attempts != 1 {
			t.Errorf("a put that may have been applied gives %v after %d attempts", err, attempts)
		}
	})
}

func TestAWriteWithAnUnknownOutcomeTimesOut(t *testing.T) {
	f := open(t, Config{})
	for _, reason := range []kvpb.Reason{kvpb.Reason_REASON_LEADERSHIP_LOST, kvpb.Reason_REASON_CONNECTION_LOST, kvpb.Reason_REASON_SESSION_EXPIRED} {
		f.shard.intercept(refuse(reason, func(*kvpb.Request) bool { return true }))
		if _, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("a")}); !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("after %v, the put fails with %v", reason, err)
		}
	}
}

func TestTheHistoryIsShortenedToAMinute(t *testing.T) {
	f := open(t, Config{})
	for range 100 {
		f.put("a", "1")
		f.shard.advance(2 * time.Second)
	}
	if left, err := f.server.spaces.get(DefaultNamespace, 7).shortenHistory(f.ctx); !left || err != nil {
		t.Errorf("history is left: %v, %v", left, err)
	}
	const aMinuteAgo = 72
	wantKVs(t, f.get(&pb.RangeRequest{Key: []byte("a"), Revision: aMinuteAgo}).Kvs, "a=1@2.72.71")
	if _, err := f.kv.Range(f.ctx, &pb.RangeRequest{Key: []byte("a"), Revision: aMinuteAgo - 1}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("an older read gives %v", err)
	}
}
