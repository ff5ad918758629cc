package transact_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
)

// world is four real state machines and a clock. A test delivers each step by hand.
type world struct {
	*testing.T
	now         time.Time
	storesAhead time.Duration
	shards      []*shard
	lastShard   ident.ShardID
	cache       routes.Cache
	coordinator *transact.Coordinator
	sequence    uint64
	// hasLines lets transactions wait in line, and homesMove lets them move their homes.
	hasLines, homesMove bool
	// a, b and c are keys of the first three shards. So the first that a transaction writes is at its home.
	a, b, c string
}

type shard struct {
	*fsmtest.Store
	id      ident.ShardID
	hashes  partition.Range
	version uint64
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, now: time.UnixMilli(1_800_000_000_000)}
	w.coordinator = transact.NewCoordinator(transact.Config{Random: rand.New(rand.NewPCG(1, 2)).Uint64})
	for _, hashes := range partition.Even(4) {
		w.lastShard++
		store := fsmtest.NewStore(fsmtest.Options{Shard: w.lastShard, Hashes: hashes, Now: w.storeTime})
		w.shards = append(w.shards, &shard{store, w.lastShard, hashes, 1})
	}
	w.publish()
	w.a, w.b, w.c = keyIn(w.shards[0].hashes), keyIn(w.shards[1].hashes), keyIn(w.shards[2].hashes)
	return w
}

func (w *world) storeTime() time.Time { return w.now.Add(w.storesAhead) }

func keyIn(hashes partition.Range) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("key", i); hashes.Contains(partition.Of([]byte(key))) {
			return key
		}
	}
}

func halves(r partition.Range) []partition.Range {
	middle := r.First + (r.Last-r.First)/2
	return []partition.Range{{First: r.First, Last: middle}, {First: middle + 1, Last: r.Last}}
}

func (w *world) publish() {
	u := &pdpb.RouteUpdate{Full: true, Version: &pdpb.RouteVersion{Revision: 1, Counter: uint64(w.lastShard)}}
	for _, s := range w.shards {
		u.Routes = append(u.Routes, &pdpb.Route{
			Shard: uint64(s.id), Range: &metapb.HashRange{First: uint32(s.hashes.First), Last: uint32(s.hashes.Last)},
			Epoch: &metapb.Epoch{Generation: uint32(s.version), Version: s.version},
		})
	}
	if err := w.cache.Apply(u); err != nil {
		w.Fatal(err)
	}
}

// split replaces the shard of a key by two.
func (w *world) split(key string) {
	parent := w.shardOf(key)
	w.shards = slices.DeleteFunc(w.shards, func(s *shard) bool { return s == parent })
	for _, hashes := range halves(parent.hashes) {
		w.lastShard++
		w.shards = append(w.shards, &shard{parent.Child(w.lastShard, hashes), w.lastShard, hashes, parent.version + 1})
	}
	w.publish()
}

func (w *world) shardOf(key string) *shard { return w.shardAt(partition.Of([]byte(key))) }

func (w *world) shardAt(h partition.Hash) *shard {
	return w.shards[slices.IndexFunc(w.shards, func(s *shard) bool { return s.hashes.Contains(h) })]
}

func (w *world) newSession() *kvpb.Session {
	w.sequence++
	return &kvpb.Session{Client: 7, Sequence: w.sequence, FirstSentMs: uint64(w.storeTime().UnixMilli())}
}

// execute applies a step. It returns nil if the step's shard has split.
func (w *world) execute(s *transact.Step) *kvpb.Response {
	at := s.Hash
	if s.Pin.Shard != 0 {
		route := s.Pin.Route(w.cache.Table())
		if route == nil {
			return nil
		}
		at = route.Range.First
	}
	r := proto.CloneOf(s.Request)
	if r.Session == nil && request.Writes(r) {
		r.Session = w.newSession()
	}
	response := proto.CloneOf(w.shardAt(at).Do(r))
	if lock := cmp.Or(response.GetError().GetLock(), response.GetTxnDecide().GetLock()); lock != nil {
		lock.HomesMove = w.homesMove
	}
	return response
}

// expect checks the values of keys, and that no lock is left.
func (w *world) expect(keysAndValues ...string) {
	w.Helper()
	if parts, _ := w.open(); parts > 0 {
		w.Fatalf("%d parts are still prepared", parts)
	}
	for pair := range slices.Chunk(keysAndValues, 2) {
		if got := string(w.shardOf(pair[0]).Get(pair[0]).Value); got != pair[1] {
			w.Errorf("%s is %q, want %q", pair[0], got, pair[1])
		}
	}
}

func (w *world) open() (parts, commits int) {
	for _, s := range w.shards {
		parts += s.Txns().Counts().Parts
		commits += s.Txns().Counts().Commits
	}
	return parts, commits
}

// listed returns the oldest open transaction of a key's shard.
func (w *world) listed(key string) *kvpb.OpenTxn {
	return w.shardOf(key).Do(&kvpb.Request{Call: &kvpb.Request_OpenTxns{OpenTxns: &kvpb.OpenTxnsRequest{}}}).GetOpenTxns().Txns[0]
}

// lockOn returns the lock that a get meets.
func (w *world) lockOn(key string) *kvpb.TxnLock {
	w.Helper()
	lock := w.shardOf(key).Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: get(key).GetGet()}}).GetError().GetLock()
	if lock == nil {
		w.Fatalf("%s is not locked", key)
	}
	return lock
}

// router drives one machine.
type router struct {
	*world
	machine transact.Machine
	pending []*transact.Step
	sent    []string // the names of all steps
	result  *transact.Result
	wakeAt  time.Time
	done    bool
}

// begin starts a transaction with a new sequence and 10 s of time.
func (w *world) begin(txn *kvpb.TxnRequest, o transact.Options) *router {
	return w.beginCall(transact.Call{Request: &kvpb.Request{Session: w.newSession(), Call: &kvpb.Request_Txn{Txn: txn}}, Options: o})
}

func (w *world) beginCall(call transact.Call) *router {
	call.Deadline = w.now.Add(10 * time.Second)
	r := &router{world: w}
	if w.hasLines {
		call.Wake = r.next
	}
	r.machine = w.coordinator.Begin(call)
	r.next()
	return r
}

func (w *world) drive(m transact.Machine) *router {
	r := &router{world: w, machine: m}
	r.next()
	return r
}

func (r *router) next() {
	work := r.machine.Next(r.now, r.cache.Table())
	for _, lock := range work.Resolve {
		r.drive(r.coordinator.Resolve(lock)).run()
	}
	for _, s := range work.Steps {
		r.pending = append(r.pending, s)
		r.sent = append(r.sent, request.Name(s.Request))
	}
	if work.Result != nil {
		if r.result != nil {
			r.Fatalf("a second result: %v", work.Result.Response)
		}
		r.result = work.Result
	}
	if work.Forget != nil {
		var f transact.Forgetter
		f.Add(work.Forget)
		r.execute(f.Flush(r.now, r.cache.Table())[0])
	}
	r.wakeAt, r.done = work.WakeAt, work.Done
	for _, wake := range work.Wake {
		wake()
	}
}

// take removes the oldest pending step, which must have the name.
func (r *router) take(name string) *transact.Step {
	r.Helper()
	if len(r.pending) == 0 || request.Name(r.pending[0].Request) != name {
		r.Fatalf("the next step is no %s; sent: %v", name, r.sent)
	}
	s := r.pending[0]
	r.pending = r.pending[1:]
	return s
}

// end reports a response, or with nil that the step has moved.
func (r *router) end(s *transact.Step, response *kvpb.Response) {
	if response == nil {
		r.machine.Moved(s, nil)
	} else {
		r.machine.Answered(s, response)
	}
	r.next()
}

func (r *router) deliver(names ...string) *router {
	r.Helper()
	for _, name := range names {
		s := r.take(name)
		r.end(s, r.execute(s))
	}
	return r
}

// run delivers all steps until the machine is done.
func (r *router) run() *router {
	return r.runWith(r.execute)
}

func (r *router) runWith(respond func(*transact.Step) *kvpb.Response) *router {
	for !r.done {
		if len(r.pending) > 0 {
			s := r.take(request.Name(r.pending[0].Request))
			r.end(s, respond(s))
			continue
		}
		if r.wakeAt.IsZero() {
			r.Fatalf("the machine waits for nothing; sent: %v", r.sent)
		}
		r.now = r.wakeAt
		r.next()
	}
	return r
}

// txn returns the result, which must be no error.
func (r *router) txn() *kvpb.TxnResponse {
	r.Helper()
	if r.result == nil || r.result.Response.GetTxn() == nil {
		r.Fatalf("the result is %v; sent: %v", r.result, r.sent)
	}
	return r.result.Response.GetTxn()
}

func (r *router) expectError(kind kvpb.Kind, reason kvpb.Reason) {
	r.Helper()
	if d := r.result.Response.GetError(); d.GetKind() != kind || d.GetReason() != reason || d.Lock != nil {
		r.Errorf("the result is %v, want %v %v", r.result.Response, kind, reason)
	}
}

func failure(reason kvpb.Reason) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(reason, "scripted"))
}

func lost() *kvpb.Response { return failure(kvpb.Reason_REASON_CONNECTION_LOST) }

func then(ops ...*kvpb.TxnOp) *kvpb.TxnRequest { return &kvpb.TxnRequest{ThenOps: ops} }

func get(key string) *kvpb.TxnOp {
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
}

func add(key string, delta int64) *kvpb.TxnOp {
	increment := &kvpb.IncrementRequest{Key: []byte(key), Delta: delta}
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Increment{Increment: increment}}}}
}

func remove(key string) *kvpb.TxnOp {
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: []byte(key)}}}}}
}

func ifValue(key, value string) *kvpb.Compare {
	return &kvpb.Compare{Key: []byte(key), Condition: &kvpb.Condition{Is: &kvpb.Condition_Value{Value: []byte(value)}}}
}
