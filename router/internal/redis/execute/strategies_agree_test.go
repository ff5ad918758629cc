package execute_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// The pipelines run in order on the same data, and allData reads every key that they use.
var pipelines = []string{
	"mset a 1 b 2; incr a; append b x; incr b; getset a 7; setnx a 8; pexpireat b 99999999999999; mget a b none; del a none",
	strings.Repeat("setbit s 70 1; setrange s 3 abc; append s z; setbit s 70 0; ", 4) + "strlen s",
	"rpush l " + resptest.Numbered("element", 900) + " x y x x; lpop l 2; lset l 9999 v; incr l; lpush b v",
	"lrem l -2 x; lrem l 0 none; linsert l after y z; linsert l before none z; lrem l 0 element7; lrem b 0 x; linsert none after y z",
	"hset h f 1 g 2; hincrby h f 4; hdel h g; sadd e 3 1 2; srem e 2; zadd z 1 a 2 b 3 c; zpopmin z; xadd x 1-1 f v; xadd x 1-1 f v",
	"lrange l 0 -1; lpos l x; hgetall h; smembers e; zrange z 0 -1 withscores; xrange x - +; hgetall l; hgetall none",
}

const allData = "mget a b s none; pexpiretime b; lrange l 0 -1; hgetall h; smembers e; zrange z 0 -1 withscores; xrange x - +"

// path runs the requests of a pipeline with one strategy. It returns nil if the strategy does not apply to them.
type path func(*scene, execute.Strategy, []*kvpb.Request) []*kvpb.Response

var paths = map[execute.Strategy]path{
	execute.Direct: (*scene).asTxn, execute.Persistent: (*scene).asTxn,
	execute.Queued: (*scene).asTxn, execute.OnlyQueued: (*scene).asTxn, execute.Editing: (*scene).asTxn,
	execute.Joined:     (*scene).asTxn,
	execute.PerCommand: (*scene).singly,
	execute.LongRead:   (*scene).singly, execute.Located: (*scene).singly,
	execute.Chained: (*scene).asChain,
}

func TestEveryStrategyGivesTheSameRepliesAndData(t *testing.T) {
	for strategy := execute.Direct; strategy < execute.StrategyCount; strategy++ {
		if paths[strategy] == nil {
			t.Fatalf("strategy %d has no path in this test", strategy)
		}
		tested, plain, applied := newScene(t), newScene(t), false
		for _, pipeline := range pipelines {
			got := tested.run(strategy, pipeline)
			applied = applied || got != ""
			if got == "" {
				got = tested.run(execute.PerCommand, pipeline)
			}
			got += tested.run(execute.PerCommand, allData)
			if want := plain.run(execute.PerCommand, pipeline+"; "+allData); got != want {
				t.Fatalf("safety violation: strategy %d, %.80s:\n%.400q\nwant\n%.400q", strategy, pipeline, got, want)
			}
		}
		if !applied {
			t.Errorf("strategy %d applies to no pipeline", strategy)
		}
	}
}

type scene struct {
	t        *testing.T
	executor *execute.Executor
	client   *execute.Client
	budget   *budget.Budget
}

func newScene(t *testing.T) *scene {
	store, memory := resptest.NewStore(), &budget.Budget{Max: 64 << 20}
	runner := optimistic.New(optimistic.Config{
		Start: store.StartInternal, StartTxn: store.StartTxnInternal, ShardOf: func([]byte) ident.ShardID { return 0 },
		Budget: memory, RetryTime: time.Minute,
	})
	e := execute.New(execute.Config{
		Store: store, Runner: runner, Budget: memory, RetryTime: time.Minute,
		Sample: func(*guard.Caller, *kvpb.Request, *kvpb.Response, work.Units) {},
	})
	client := &execute.Client{Context: t.Context(), Caller: guard.Open().NewCaller(protocol.Redis, nil), Abandoned: func() bool { return false }}
	return &scene{t, e, client, memory}
}

// run returns the replies to a pipeline, or "" if the strategy does not apply.
func (s *scene) run(strategy execute.Strategy, pipeline string) string {
	var requests []*kvpb.Request
	var replies []commands.Reply
	rows := commands.Rows()
	for command := range strings.SplitSeq(pipeline, "; ") {
		args := bytes.Fields([]byte(command))
		row := rows[slices.IndexFunc(rows, func(r commands.Row) bool { return r.Name == string(args[0]) })]
		p := commands.Planner{Name: row.Name, Caller: s.client.Caller, Database: commands.NewDatabase(keyspace.Keyspace{}, false)}
		reply, first := row.Plan(&p, args), len(requests)
		for _, r := range p.Requests {
			requests = append(requests, r.Request)
		}
		replies = append(replies, func(w *wire.Writer, all []*kvpb.Response) { reply(w, all[first:first+len(p.Requests)]) })
	}
	responses := paths[strategy](s, strategy, requests)
	if responses == nil {
		return ""
	}
	w := wire.Writer{Proto: 3}
	for _, reply := range replies {
		reply(&w, responses)
	}
	return string(w.Buf)
}

func (s *scene) await(strategy execute.Strategy, r *kvpb.Request) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	request := execute.Request{Request: r, Respond: func(r *kvpb.Response) { responses <- r }}
	switch strategy {
	case execute.PerCommand:
		s.executor.Start(s.client, execute.Command{Request: request})
	case execute.Joined:
		writes := write.TxnWrites(r.GetTxn())
		s.executor.Start(s.client, execute.Command{Request: request, AnyKeys: writes, KeepsEachWrite: writes, SharedRead: !writes})
	default:
		s.executor.StartWith(strategy, s.client, r, request.Respond)
	}
	return <-responses
}

func (s *scene) singly(strategy execute.Strategy, requests []*kvpb.Request) (responses []*kvpb.Response) {
	if slices.ContainsFunc(requests, func(r *kvpb.Request) bool {
		return (strategy == execute.LongRead && r.GetGet().GetOp() == nil) ||
			(strategy == execute.Located && !collection.CodeOf(r.GetGeneric().GetValue()).Searches())
	}) {
		return nil
	}
	for _, r := range requests {
		responses = append(responses, s.await(strategy, r))
	}
	return responses
}

func (s *scene) asTxn(strategy execute.Strategy, requests []*kvpb.Request) (responses []*kvpb.Response) {
	txn := &kvpb.TxnRequest{NonAtomic: true}
	for _, r := range requests {
		txn.ThenOps = append(txn.ThenOps, write.ToTxn(r))
	}
	response := s.await(strategy, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
	if d := response.GetError(); d != nil {
		s.t.Fatalf("strategy %d: %v", strategy, d)
	}
	for _, answer := range response.GetTxn().Answers {
		responses = append(responses, write.FromTxn(answer))
	}
	return responses
}

func (s *scene) asChain(_ execute.Strategy, requests []*kvpb.Request) []*kvpb.Response {
	responses, links := make([]*kvpb.Response, len(requests)), make([]execute.Link, len(requests))
	for i, r := range requests {
		links[i].Requests = []execute.Request{{Request: r, Respond: func(r *kvpb.Response) { responses[i] = r }}}
	}
	s.executor.RunChain(s.client, s.budget, links)
	if i := slices.Index(responses, nil); i >= 0 {
		s.t.Fatalf("request %d has left the chain", i)
	}
	return responses
}
