package execute_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// scriptedStore answers transactions with its results in turn, and notes the strategy of every request.
type scriptedStore struct {
	mu         sync.Mutex
	results    []transact.Result
	strategies []string
}

var applied = &kvpb.Response{Answer: &kvpb.Response_Put{Put: &kvpb.PutResponse{Applied: true}}}

func (s *scriptedStore) note(strategy string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.strategies = append(s.strategies, strategy)
}

// next returns a success once the results are used up.
func (s *scriptedStore) next(strategy string) transact.Result {
	s.note(strategy)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.results) == 0 {
		put := &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: &kvpb.GetResponse{}}}
		txn := &kvpb.TxnResponse{Succeeded: true, Applied: true, Answers: []*kvpb.TxnAnswer{put, put}}
		return transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: txn}}}
	}
	result := s.results[0]
	s.results = s.results[1:]
	return result
}

func (s *scriptedStore) Timeout() time.Duration { return time.Minute }

func (s *scriptedStore) Start(_ context.Context, _ *kvpb.Request, respond func(*kvpb.Response)) {
	s.note("key")
	respond(applied)
}

func (s *scriptedStore) StartUntil(ctx context.Context, r *kvpb.Request, _ time.Time, respond func(*kvpb.Response)) {
	s.Start(ctx, r, respond)
}

func (s *scriptedStore) StartTxn(_ context.Context, _ *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	if o.MaxAborts == 0 {
		respond(s.next("persistent"))
		return
	}
	respond(s.next("direct"))
}

// strategiesOfMSET runs an MSET of two keys whose transactions get these results.
func strategiesOfMSET(t *testing.T, results ...transact.Result) (strategies string, failure *kvpb.ErrorDetail) {
	store := &scriptedStore{results: results}
	runner := optimistic.New(optimistic.Config{
		StartTxn: func(_ *kvpb.Request, _ transact.Options, respond func(transact.Result)) {
			respond(store.next("queued"))
		},
		ShardOf: func([]byte) ident.ShardID { return 0 },
		Budget:  &budget.Budget{Max: 1 << 20}, RetryTime: time.Minute,
	})
	e := execute.New(execute.Config{
		Store: store, Runner: runner, Budget: &budget.Budget{Max: 1 << 20}, RetryTime: time.Minute,
		Sample: func(*guard.Caller, *kvpb.Request, *kvpb.Response, work.Units) {},
	})
	responses := make(chan *kvpb.Response, 2)
	var puts []execute.Request
	for _, key := range []string{"a", "b"} {
		puts = append(puts, execute.Request{
			Request: &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key)}}},
			Respond: func(r *kvpb.Response) { responses <- r },
		})
	}
	client := &execute.Client{Context: t.Context(), Caller: guard.Open().NewCaller(protocol.Redis, nil), Abandoned: func() bool { return false }}
	e.Start(client, execute.Command{Atomic: puts})
	<-responses
	failure = (<-responses).GetError()
	return strings.Join(store.strategies, " "), failure
}

func failed(reason kvpb.Reason) transact.Result {
	return transact.Result{Response: kvpb.ErrorResponse(kvpb.Detail(reason, "test"))}
}

var (
	busy      = failed(kvpb.Reason_REASON_BUSY)
	tooLarge  = failed(kvpb.Reason_REASON_TOO_LARGE)
	lockedOut = transact.Result{Response: busy.Response, Conflict: new(partition.Hash(0))}
)

func TestARefusalLeadsToTheNextStrategy(t *testing.T) {
	for _, test := range []struct {
		results []transact.Result
		want    string
		fails   bool
	}{
		{nil, "direct", false},
		{[]transact.Result{busy}, "direct", true},
		{[]transact.Result{tooLarge}, "direct queued", false},
		{[]transact.Result{lockedOut}, "direct queued", false},
		{[]transact.Result{lockedOut, busy}, "direct queued direct", false},
		{[]transact.Result{lockedOut, busy, lockedOut}, "direct queued direct", true},
		{[]transact.Result{lockedOut, tooLarge}, "direct queued persistent", false},
		{[]transact.Result{lockedOut, tooLarge, tooLarge}, "direct queued persistent", true},
	} {
		if got, failure := strategiesOfMSET(t, test.results...); got != test.want || (failure != nil) != test.fails {
			t.Errorf("the strategies are %q with the error %v, want %q", got, failure, test.want)
		}
	}
}

func TestNoStrategyFollowsAnUnknownOutcomeWhateverItsReason(t *testing.T) {
	for strategies, before := range map[string][]transact.Result{
		"direct": nil, "direct queued": {lockedOut}, "direct queued persistent": {lockedOut, tooLarge},
	} {
		for reason := range kvpb.Reason_name {
			unknown := failed(kvpb.Reason(reason))
			unknown.Response.GetError().Kind = kvpb.Kind_KIND_UNKNOWN
			unknown.Conflict = lockedOut.Conflict
			got, failure := strategiesOfMSET(t, append(slices.Clip(before), unknown)...)
			if got != strategies || failure.GetKind() != kvpb.Kind_KIND_UNKNOWN {
				t.Errorf("safety violation: after %v the strategies are %q with the error %v, want %q", kvpb.Reason(reason), got, failure, strategies)
			}
		}
	}
}

func TestJoinedCommandsRunSinglyOnlyAfterARefusal(t *testing.T) {
	response := failed(kvpb.Reason_REASON_PERMISSION_DENIED).Response
	if !execute.RunsPerCommand(response) {
		t.Error("all commands fail with one that is not allowed")
	}
	response.GetError().Kind = kvpb.Kind_KIND_UNKNOWN
	if execute.RunsPerCommand(response) {
		t.Error("safety violation: they run again after an unknown outcome")
	}
}

// C12, X43. A pipeline has merged two ops, whose replies only together are too large. The read of a job is refused as busy.
func TestAResultThatCannotBeKeptIsNeverSentDirectly(t *testing.T) {
	op := collection.AppendOp(nil, &collection.Op{Code: collection.HPersist, Args: make([][]byte, 20_000)})
	half := write.OpWrite([]byte("h"), op, 0)
	batch := &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(half), write.ToBatch(half)}}
	joined := &kvpb.TxnRequest{NonAtomic: true, ThenOps: []*kvpb.TxnOp{write.ToTxn(half), write.ToTxn(half)}}
	for keepsEachWrite, request := range map[bool]*kvpb.Request{
		false: {Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}, true: {Call: &kvpb.Request_Txn{Txn: joined}},
	} {
		store := &scriptedStore{}
		runner := optimistic.New(optimistic.Config{
			Start: func(_ *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
				respond(kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "planned")))
			},
			Budget: &budget.Budget{Max: 1 << 20}, RetryTime: time.Minute,
		})
		responses := make(chan *kvpb.Response, 1)
		client := &execute.Client{Context: t.Context(), Caller: guard.Open().NewCaller(protocol.Redis, nil), Abandoned: func() bool { return false }}
		execute.New(execute.Config{Store: store, Runner: runner, RetryTime: time.Minute}).Start(client, execute.Command{
			Request:   execute.Request{Request: request, Respond: func(r *kvpb.Response) { responses <- r }},
			WritesOps: true, KeepsEachWrite: keepsEachWrite, Merged: true,
		})
		if response := <-responses; len(store.strategies) > 0 || !execute.RunsPerCommand(response) {
			t.Errorf("%v after the strategies %q", response, store.strategies)
		}
	}
}
