package optimistic

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/write"
)

var testKey, otherKey = []byte("{t}k"), []byte("{t}other")

// writeExamples has a write of every kind that changes one key. Each must be applied to a key
// that holds "10", change its record, and return the given result.
var writeExamples = map[command.Kind]struct {
	write  write.Write
	number int64
	text   string
}{
	command.Put:            {write: write.Write{Value: []byte("v")}},
	command.Delete:         {},
	command.Increment:      {write: write.Write{Number: 5}, number: 15},
	command.IncrementFloat: {write: write.Write{Value: []byte("0.5")}, text: "10.5"},
	command.Append:         {write: write.Write{Value: []byte("1")}, number: 3},
	command.SetRange:       {write: write.Write{Number: 3, Value: []byte("x")}, number: 4},
	command.Expire:         {write: write.Write{Expiry: expiryAt(farFutureMs + 1)}},
	command.SetBit:         {write: write.Write{Number: 2, Value: []byte("0")}, number: 1},
}

// compositeKinds hold or accompany writes. wrappers uses each of them.
var compositeKinds = []command.Kind{command.Batch, command.Txn, command.Compare, command.Read}

// stepKinds make up transactions over any keys. The tests of packages fsm and fsmtest cover them.
var stepKinds = []command.Kind{
	command.LargeTxn, command.CompareRange, command.TxnPrepare, command.TxnDecide, command.TxnFinish, command.TxnAbort, command.TxnForget,
	command.TxnPiece, command.CompareCount,
}

// collectionKinds have tests of their own, here and in package fsmtest.
var collectionKinds = []command.Kind{command.Collection, command.CollectionRead, command.Reclaim}

// shardExamples has a command of every kind that only a shard executes.
var shardExamples = map[command.Kind]command.Command{
	command.DeleteRange: {Number: 1},
	command.RaiseFence:  {Fence: command.Fence{Term: 1}},
	command.RaiseLevel:  {Number: int64(level.Newest)},
	command.Tick:        {},
	command.Mark:        {Value: []byte("a split")},
	command.EndShard:    {Value: []byte("a split")},
	command.FeedSet:     {Number: 1},
	command.FeedTrim:    {Number: 1},
	command.SetGate:     {Value: []byte(command.Gate{Prefix: "__ns:shop__:", Epoch: 1}.Encode())},
	command.SetFreeze:   {Key: testKey, Number: int64(command.BeginFreeze), FreezeID: 1},
	command.SetMode:     {},
	command.Verify:      {},
	command.ResetTime:   {Number: 1},
	command.EndRedating: {Number: 1},
	command.Count:       {Number: 1},
	command.Evict:       {Key: testKey, Condition: command.Condition{Guard: command.IfVersion, Version: 1}},
	command.Reap:        {Key: testKey, Condition: command.Condition{Guard: command.IfVersion, Version: 1}},

	command.FeedKeepValues: {Number: 1},
	command.FeedTrimValues: {Number: 1},

	command.SetMajoritySync: {Number: int64(command.MajorityOn)},
}

const farFutureMs = 1 << 50

func TestEveryKindHasAnExample(t *testing.T) {
	for _, kind := range command.Kinds() {
		if slices.Contains(collectionKinds, kind) || kind == command.Etcd { // no job can hold an etcd's command
			continue
		}
		_, isWrite := writeExamples[kind]
		_, isShards := shardExamples[kind]
		if isWrite != kind.IsWrite() || (!isWrite && !isShards && !slices.Contains(slices.Concat(compositeKinds, stepKinds), kind)) {
			t.Errorf("kind %d (%q) has no example in the right table of this file", kind, kind.Name())
		}
	}
}

func TestEveryWriteTakesEffectInTheShardAndInAJob(t *testing.T) {
	for kind, example := range writeExamples {
		for path, do := range map[string]func(*testing.T, *fsmtest.Shard, *kvpb.Request) *kvpb.Response{"shard": inShard, "job": inJob} {
			t.Run(kind.Name()+" in the "+path, func(t *testing.T) {
				s := shardWith(t, &write.Write{Value: []byte("10")})
				before := contents(t, s)
				w := example.write
				w.Op, w.Key = kind, testKey
				response := do(t, s, w.Request())
				if got := write.ResultOf(response); !got.Applied || got.Number != example.number || got.Text != example.text {
					t.Errorf("got %v, want number %d and text %q", response, example.number, example.text)
				}
				if contents(t, s) == before {
					t.Errorf("the shard still holds %s", before)
				}

				var restored effect.Outcome
				restored.SetResult(kind, example.number, example.text)
				if number, text := restored.Result(kind); number != example.number || text != example.text {
					t.Errorf("a retry would return %d and %q", number, text)
				}
			})
		}
	}
}

// Every write runs on every record under every condition, alone and in each composite command.
func TestAJobAndTheShardAgree(t *testing.T) {
	initial := []*write.Write{nil, {Value: []byte("10")}, {Value: []byte("pear"), Expiry: expiryAt(farFutureMs)}}
	conditions := []*kvpb.Condition{
		nil,
		{Is: &kvpb.Condition_Absent{Absent: true}},
		{Is: &kvpb.Condition_Present{Present: true}},
		{Is: &kvpb.Condition_Value{Value: []byte("10")}},
		{Is: &kvpb.Condition_Version{Version: 0}},
		Unchanged(testKey, inShard(t, shardWith(t, initial[1]), getRequest(testKey)).GetGet()).Condition,
	}
	writes := []write.Write{
		{Op: command.SetRange, Number: 9},
		{Op: command.Put, Expiry: expiryAt(1)},
		{Op: command.Put, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}},
		{Op: command.Expire, Expiry: never, When: kvpb.ExpireWhen(command.IfHasTTL)},
	}
	for kind, example := range writeExamples {
		example.write.Op = kind
		writes = append(writes, example.write)
	}
	for _, w := range writes {
		for _, condition := range conditions {
			w.Key, w.Condition, w.ReturnPrevious = testKey, condition, true
			for _, request := range wrappers(&w) {
				for _, record := range initial {
					expectAgreement(t, record, request)
				}
			}
		}
	}
}

// wrappers returns the requests that can carry a write. The put before it shows a rollback.
func wrappers(w *write.Write) []*kvpb.Request {
	put := write.Write{Op: command.Put, Key: otherKey, Value: []byte("other")}
	writes := []*kvpb.Write{write.ToBatch(put.Request()), write.ToBatch(w.Request())}
	ops := []*kvpb.TxnOp{write.ToTxn(put.Request()), write.ToTxn(w.Request()), write.ToTxn(getRequest(w.Key))}
	present := []*kvpb.Compare{{Key: w.Key, Condition: &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}}}
	requests := []*kvpb.Request{w.Request()}
	for _, atomic := range []bool{true, false} {
		txn := &kvpb.TxnRequest{Compare: present, ThenOps: ops, ElseOps: ops[1:], NonAtomic: !atomic}
		requests = append(requests,
			&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}},
			&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Writes: writes, Atomic: atomic}}})
	}
	return requests
}

func expectAgreement(t *testing.T, record *write.Write, request *kvpb.Request) {
	t.Helper()
	direct, viaJob := shardWith(t, record), shardWith(t, record)
	want, got := inShard(t, direct, request), inJob(t, viaJob, request)
	clearShardFields(want.ProtoReflect())
	clearShardFields(got.ProtoReflect())
	if c, _ := write.CommandOf(request); c.Kind.IsWrite() && !c.ReturnPrevious { // its message cannot request the record
		result := write.ResultOf(want)
		if result.Previous != nil {
			result.Previous = nil
			want = result.Response()
		}
	}
	if !proto.Equal(got, want) {
		t.Errorf("%v on %v:\na job returns     %v\nthe shard returns %v", request, record, got, want)
	}
	if got, want := contents(t, viaJob), contents(t, direct); got != want {
		t.Errorf("%v on %v:\na job leaves     %s\nthe shard leaves %s", request, record, got, want)
	}
}

// clearShardFields clears what only a shard knows: versions, its ID and its time.
func clearShardFields(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Name() == "version", field.Name() == "shard", field.Name() == "ttl_ms":
			m.Clear(field)
		case field.IsList():
			for i := range v.List().Len() {
				clearShardFields(v.List().Get(i).Message())
			}
		case field.Message() != nil:
			clearShardFields(v.Message())
		}
		return true
	})
}

func TestOnlyTheShardExecutesItsOwnCommands(t *testing.T) {
	for kind, c := range shardExamples {
		c.Kind = kind
		if out := fsmtest.New().Apply(c, 1); out.Refusal != 0 {
			t.Errorf("kind %d: the shard refuses it with %d", kind, out.Refusal)
		}
		runJob(t, fsmtest.New(), func(tx *Tx) error {
			out, err := tx.evaluate(&c)
			if out.Applied || (!kind.IsRemoval() && out.Refusal != effect.Unsupported) { // a job has nothing to reap
				t.Errorf("kind %d in a job: %+v", kind, out)
			}
			return err
		})
	}
}

func TestUnknownOperationsAndConditionsAreRefusedOnBothPaths(t *testing.T) {
	later := &kvpb.Condition{}
	if err := later.UnmarshalVT([]byte{15 << 3, 1}); err != nil { // field 15
		t.Fatal(err)
	}
	put := write.Write{Op: command.Put, Key: testKey}
	guarded := write.Write{Op: command.Put, Key: testKey, Condition: later}
	unknown := write.Write{Op: 200, Key: testKey}
	txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Key: testKey, Condition: later}}, ThenOps: []*kvpb.TxnOp{write.ToTxn(put.Request())}}
	for _, request := range slices.Concat(wrappers(&guarded), wrappers(&unknown), []*kvpb.Request{{Call: &kvpb.Request_Txn{Txn: txn}}}) {
		s := fsmtest.New()
		before := contents(t, s)
		for _, response := range []*kvpb.Response{inShard(t, s, request), inJob(t, s, request)} {
			if response.GetError().GetKind() != kvpb.Kind_KIND_REFUSED || contents(t, s) != before {
				t.Errorf("%v: %v, and the shard holds %s", request, response, contents(t, s))
			}
		}
	}
}

func TestAFailedMSETNXUsesNoKeyAfterTheOneThatExists(t *testing.T) {
	batch := &kvpb.BatchWriteRequest{Atomic: true}
	for _, key := range [][]byte{otherKey, testKey, []byte("another tag")} {
		put := write.Write{Op: command.Put, Key: key, Condition: Unchanged(key, nil).Condition}
		batch.Writes = append(batch.Writes, write.ToBatch(put.Request()))
	}
	runJob(t, shardWith(t, &write.Write{}), func(tx *Tx) error {
		response, err := tx.Do(&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}})
		if response.GetBatchWrite().GetApplied() || tx.compared != 2 {
			t.Errorf("%v, and %d keys count as read", response, tx.compared)
		}
		return err
	})
}

// shardWith returns a shard in which put has written testKey, or an empty one for nil.
func shardWith(t *testing.T, put *write.Write) *fsmtest.Shard {
	s := fsmtest.New()
	if put != nil {
		put.Op, put.Key = command.Put, testKey
		inShard(t, s, put.Request())
	}
	return s
}

func inShard(_ *testing.T, s *fsmtest.Shard, r *kvpb.Request) *kvpb.Response { return s.Do(r, 1000) }

func inJob(t *testing.T, s *fsmtest.Shard, r *kvpb.Request) (response *kvpb.Response) {
	runJob(t, s, func(tx *Tx) (err error) {
		response, err = tx.Do(r)
		return err
	})
	return response
}

// runJob runs and commits a function.
func runJob(t *testing.T, s *fsmtest.Shard, run func(*Tx) error) {
	t.Helper()
	var mu sync.Mutex // a slow job is validated from another goroutine
	runner := New(Config{Budget: &budget.Budget{}, RetryTime: time.Hour, Start: func(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
		mu.Lock()
		defer mu.Unlock()
		respond(inShard(t, s, r))
	}})
	if err := <-submit(t, runner, false, func(_ context.Context, tx *Tx) error { return run(tx) }); err != nil {
		t.Fatal(err)
	}
}

// contents describes both keys, without their versions.
func contents(t *testing.T, s *fsmtest.Shard) (text string) {
	for _, key := range [][]byte{testKey, otherKey} {
		got := inShard(t, s, getRequest(key)).GetGet()
		text += fmt.Sprintf("[%s: %v %q until %d]", key, got.Found, got.Value, got.ExpiryMs)
	}
	return text
}
