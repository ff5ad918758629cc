package load

import (
	"fmt"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// scene is a Recorder of an open cluster, with a clock that the test moves.
type scene struct {
	*Recorder
	now     time.Time
	caller  *guard.Caller
	samples int // requests that were picked
}

func newScene() *scene {
	s := &scene{now: time.Unix(1000, 0), caller: guard.Open().NewCaller(protocol.GRPC, &net.TCPAddr{})}
	s.Recorder = NewRecorder(s.now)
	s.caller.Authenticate("test", "")
	return s
}

func get(key string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
}

func put(key string) *kvpb.Write {
	return &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key)}}}
}

func (s *scene) serve(shard ident.ShardID, r *kvpb.Request, response *kvpb.Response) {
	if pick, ok := s.Pick(CountKeys(r), work.Units(response.GetWork())); ok {
		s.samples++
		s.Add(pick, s.caller, Request{Request: r, Response: response, Shard: shard})
	}
}

func (s *scene) pass(seconds int) {
	for range seconds {
		s.now = s.now.Add(time.Second)
		s.Tick(s.now)
	}
}

func (s *scene) hotKeys() []*loadpb.KeyLoad {
	seen := s.recent(s.now, true)
	return busiest(seen.keyLoads(guard.Viewer{}), maxRows)
}

func near(got, want, tolerance float64) bool { return math.Abs(got-want) <= tolerance*want }

// The tolerances are more than six standard deviations.
func TestAHotKeyIsFoundAmongManyOthersAtABoundedCost(t *testing.T) {
	const perSecond, seconds = 20_000, 15
	s, hot := newScene(), get("hot")
	for second := range seconds {
		for i := range perSecond {
			if i%5 == 0 {
				s.serve(1, hot, nil)
			} else {
				s.serve(2, get(fmt.Sprint(second, "/", i)), nil)
			}
		}
		if n := len(s.current.keys.entries); n > maxKeys || len(s.current.keys.index) != n {
			t.Fatalf("%d keys, %d in the index", n, len(s.current.keys.index))
		}
		s.pass(1)
	}
	if k := s.hotKeys()[0]; string(k.Key.Prefix) != "hot" || k.Shard != 1 || !near(k.Traffic.ReadsPerSecond, perSecond/5, 0.2) {
		t.Errorf("the hottest key is %v", k)
	}
	for _, k := range s.hotKeys()[1:] {
		if k.Traffic.ReadsPerSecond > 1 {
			t.Errorf("a key that was read once: %v", k)
		}
	}
	if got := s.recent(s.now, true).logins[access.Login{User: "default"}].reads; !near(got, perSecond*seconds, 0.1) {
		t.Errorf("%v reads", got)
	}
	if s.samples > (seconds+6)*samplesPerTick {
		t.Errorf("%d samples", s.samples)
	}
}

func TestKeysOfLargeBatchesAreSampledEvenly(t *testing.T) {
	s, batch := newScene(), &kvpb.BatchWriteRequest{}
	for i := range 100 {
		batch.Writes = append(batch.Writes, put(fmt.Sprint(i/50)))
	}
	for range 5 {
		for range 1000 {
			s.serve(1, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}, nil)
		}
		s.pass(1)
	}
	keys := s.hotKeys()
	if len(keys) != 2 || !near(keys[0].Traffic.WritesPerSecond, 50_000, 0.25) || !near(keys[1].Traffic.WritesPerSecond, 50_000, 0.25) {
		t.Errorf("%v", keys)
	}
}

func TestATransactionCountsItsComparisonsAndTheBranchThatRan(t *testing.T) {
	s := newScene()
	op := func(key string) []*kvpb.TxnOp { return []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Write{Write: put(key)}}} }
	txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Key: []byte("if")}}, ThenOps: op("then"), ElseOps: op("else")}
	s.serve(1, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: &kvpb.TxnResponse{}}})
	got := map[string][2]float64{}
	for _, k := range s.hotKeys() {
		got[string(k.Key.Prefix)] = [2]float64{k.Traffic.ReadsPerSecond, k.Traffic.WritesPerSecond}
	}
	if want := "map[else:[0 1] if:[1 0]]"; fmt.Sprint(got) != want {
		t.Errorf("%v, want %s", got, want)
	}
}

func TestARareHeavyRequestIsAlwaysCountedOnce(t *testing.T) {
	s := newScene()
	page := &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Start: []byte("logs/17"), End: []byte("logs0")}}}
	for second := range 8 {
		if second == 2 {
			s.serve(1, page, &kvpb.Response{Work: uint32(3999 * work.Request)})
		}
		for i := range 20_000 {
			s.serve(2, get(fmt.Sprint(second, "/", i)), nil)
		}
		s.pass(1)
	}
	if k := s.hotKeys()[0]; string(k.Key.Prefix) != "logs/" || !k.Key.IsPrefix || k.Shard != 0 ||
		k.Traffic.RequestUnits() != 4000/8 || k.Traffic.ReadsPerSecond != 1./8 {
		t.Errorf("the hottest is %v", k)
	}
}

func TestHeavyRequestsDoNotHideTheSmallOnesOfAQuietRouter(t *testing.T) {
	s := newScene()
	for range 5 {
		for range 20 {
			s.serve(1, get("large"), &kvpb.Response{Work: uint32(10_000 * work.Request)})
			s.serve(1, get("small"), nil)
		}
		s.pass(1)
	}
	if keys := s.hotKeys(); len(keys) != 2 || string(keys[0].Key.Prefix) != "large" || keys[1].Traffic.ReadsPerSecond != 20 {
		t.Errorf("%v", keys)
	}
}

func TestTheWorkOfATransactionGoesToItsCostlyKeys(t *testing.T) {
	const large = 160 << 10
	s, txn, result := newScene(), &kvpb.TxnRequest{}, &kvpb.TxnResponse{Succeeded: true}
	for key, size := range map[string]int{"small": 1, "large": large, "list": 1} {
		read := &kvpb.GetRequest{Key: []byte(key)}
		if key == "list" {
			read.Op = []byte("op")
		}
		txn.ThenOps = append(txn.ThenOps, &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: read}})
		result.Answers = append(result.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: &kvpb.GetResponse{Value: make([]byte, size)}}})
	}
	s.serve(1, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}},
		&kvpb.Response{Answer: &kvpb.Response_Txn{Txn: result}, Work: uint32(work.Bytes(large) + 500*work.Request)})
	want := map[string]float64{"small": 1, "large": 1 + work.Bytes(large).Requests(), "list": 501}
	for _, k := range s.hotKeys() {
		if key := string(k.Key.Prefix); !near(k.Traffic.RequestUnits(), want[key], 0.05) {
			t.Errorf("%s has %v request units, want %v", key, k.Traffic.RequestUnits(), want[key])
		}
	}
}

func TestARangeCountsForTheLongestPrefixOfItsKeys(t *testing.T) {
	for bounds, want := range map[[2]string]string{
		{"a/", "a0"}: "a/", {"a/173", "a0"}: "a/", {"a/", "a/173"}: "a/", {"a/100", "a/200"}: "a/", {"a/100", "a/2"}: "a/1",
		{"a", ""}: "", {"", "b"}: "", {"a", "c"}: "", {"a", "b1"}: "", {"k", "k\x00"}: "k", {"a\xff", "a\x00"}: "a",
	} {
		if got := (Use{}).OfRange([]byte(bounds[0]), []byte(bounds[1])); string(got.Key) != want || !got.IsPrefix {
			t.Errorf("%q counts for %q, want %q", bounds, got.Key, want)
		}
	}
}

func TestTheReportOfARouterThatKnowsNoWorkCountsItsRequests(t *testing.T) {
	row := func(isPrefix bool, reads, extra float64) *loadpb.KeyLoad {
		return &loadpb.KeyLoad{Key: &loadpb.Key{Prefix: []byte("a"), IsPrefix: isPrefix}, Traffic: &loadpb.Traffic{ReadsPerSecond: reads, ExtraUnitsPerSecond: extra}}
	}
	ours, older := []*loadpb.KeyLoad{row(true, 1, 50), row(false, 10, 5)}, []*loadpb.KeyLoad{row(false, 40, 0)}
	keys := mergeLoad([]*loadpb.GetLoadResponse{{Keys: ours}, {Keys: older}}, 10).Keys
	if len(keys) != 2 || keys[0].Traffic.RequestUnits() != 55 || keys[1].Traffic.RequestUnits() != 51 {
		t.Errorf("%v", keys)
	}
}

func TestLongKeysWithOnePrefixStayApart(t *testing.T) {
	s, prefix := newScene(), strings.Repeat("k", maxKeyBytes)
	s.serve(1, get(prefix+"a"), nil)
	s.serve(1, get(prefix+"b"), nil)
	keys := mergeLoad([]*loadpb.GetLoadResponse{{Keys: s.hotKeys()}, {Keys: s.hotKeys()}}, 10).Keys
	if len(keys) != 2 || string(keys[0].Key.Prefix) != prefix || keys[0].Key.Length != maxKeyBytes+1 || keys[0].Traffic.ReadsPerSecond != 2 {
		t.Errorf("%v", keys)
	}
}

func TestNothingIsKeptOfPastTraffic(t *testing.T) {
	s := newScene()
	for shard := range ident.ShardID(5000) {
		s.serve(shard+1, get("a"), nil)
	}
	s.pass(19)
	if len(s.hotKeys()) != 1 {
		t.Error("the key is gone before its window")
	}
	s.pass(1)
	if seen := s.recent(s.now, true); len(seen.keys)+len(seen.shards)+len(seen.logins) > 0 || seen.interval != 1 {
		t.Errorf("%+v", seen)
	}
}

func TestSamplingAllocatesNothingUnderASteadyLoad(t *testing.T) {
	s, requests := newScene(), make([]*kvpb.Request, 3*maxKeys)
	for i := range requests {
		requests[i] = get(fmt.Sprint(i))
	}
	everyKey := Pick{step: work.Request}
	allocations := testing.AllocsPerRun(5, func() {
		for _, r := range requests {
			s.Pick(1, 0)
			s.Add(everyKey, s.caller, Request{Request: r, Shard: 1})
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}

// BenchmarkUnsampled is all that the recorder adds to most requests of a busy router.
func BenchmarkUnsampled(b *testing.B) {
	s := newScene()
	s.interval.Store(maxInterval)
	b.ReportAllocs()
	for b.Loop() {
		s.Pick(1, 0)
	}
}

func BenchmarkSampled(b *testing.B) {
	s, requests := newScene(), make([]*kvpb.Request, 3*maxKeys)
	for i := range requests {
		requests[i] = get(fmt.Sprint("user/", i))
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s.Add(Pick{step: work.Request}, s.caller, Request{Request: requests[i%len(requests)], Shard: 1})
	}
}
