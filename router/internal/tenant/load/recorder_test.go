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
	if pick, ok := s.Pick(CountKeys(r)); ok {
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
	seen := s.tally(s.now)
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
	if got := s.tally(s.now).logins[access.Login{User: "default"}].reads; !near(float64(got), perSecond*seconds, 0.1) {
		t.Errorf("%d reads", got)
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
	if seen := s.tally(s.now); len(seen.keys)+len(seen.shards)+len(seen.logins) > 0 || seen.interval != 1 {
		t.Errorf("%+v", seen)
	}
}

func TestSamplingAllocatesNothingUnderASteadyLoad(t *testing.T) {
	s, requests := newScene(), make([]*kvpb.Request, 3*maxKeys)
	for i := range requests {
		requests[i] = get(fmt.Sprint(i))
	}
	everyKey := Pick{interval: 1, keys: 1}
	allocations := testing.AllocsPerRun(5, func() {
		for _, r := range requests {
			s.Pick(1)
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
	s.mask.Store(maxInterval - 1)
	b.ReportAllocs()
	for b.Loop() {
		s.Pick(1)
	}
}

func BenchmarkSampled(b *testing.B) {
	s, requests := newScene(), make([]*kvpb.Request, 3*maxKeys)
	for i := range requests {
		requests[i] = get(fmt.Sprint("user/", i))
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s.Add(Pick{interval: 1, keys: 1}, s.caller, Request{Request: requests[i%len(requests)], Shard: 1})
	}
}
