package store

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// A form stores the data of a request's largest reply, and returns the request of each client.
type form func(x *replyRig) func(client int) *kvpb.Request

// onValue is a form on two strings of the largest size, "a" and "b".
func onValue(call func(x *replyRig, client int) *kvpb.Request) form {
	return func(x *replyRig) func(int) *kvpb.Request {
		for _, key := range []string{"a", "b"} {
			x.must(putCall(key, strings.Repeat("v", command.MaxValue-1024)))
		}
		return func(client int) *kvpb.Request { return call(x, client) }
	}
}

func sameOnValue(call *kvpb.Request) form {
	return onValue(func(*replyRig, int) *kvpb.Request { return call })
}

func failingPut(key string) *kvpb.PutRequest {
	return &kvpb.PutRequest{Key: []byte(key), Condition: &kvpb.Condition{Is: &kvpb.Condition_Version{Version: 1}}}
}

func getsBoth() *kvpb.TxnRequest {
	return &kvpb.TxnRequest{ThenOps: append(gets("a").ThenOps, gets("a").ThenOps...)}
}

// onPrepared is a form whose requests each end a prepared part that reads two values.
func onPrepared(end func(*kvpb.TxnAttempt) *kvpb.Request) form {
	return func(x *replyRig) func(int) *kvpb.Request {
		onValue(nil)(x)
		for client := range replyClients {
			x.must(prepareCall(x.attempt(uint16(client+1)), getsBoth()))
		}
		return func(client int) *kvpb.Request { return end(x.attempt(uint16(client + 1))) }
	}
}

var largestRequests = map[request.Kind][]form{
	request.Get: {sameOnValue(getCall("a"))},
	request.Write: {
		sameOnValue(&kvpb.Request{Call: &kvpb.Request_Put{Put: failingPut("a")}}),
	},
	request.BatchWrite: {sameOnValue(&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{
		Writes: slices.Repeat([]*kvpb.Write{{Is: &kvpb.Write_Put{Put: failingPut("a")}}}, 16),
	}}})},
	request.Txn:      {sameOnValue(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: getsBoth()}})},
	request.LargeTxn: {sameOnValue(&kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: getsBoth()}}})},
	request.ScanPage: {sameOnValue(pageCall("", "")), onManyKeys(pageCall("", "")), sameOnValue(mergedPageCall())},
	request.DeletePage: {
		onManyKeys(&kvpb.Request{Call: &kvpb.Request_DeletePage{DeletePage: &kvpb.DeletePageRequest{Limit: command.MaxDeletes}}}),
	},
	request.FeedPage: {onLongHistory},
	request.TxnPrepare: {onValue(func(x *replyRig, client int) *kvpb.Request {
		return prepareCall(x.attempt(uint16(client+1)), getsBoth())
	})},
	request.TxnDecide: {onValue(func(x *replyRig, client int) *kvpb.Request {
		return decideCall(x.attempt(uint16(client+1)), getsBoth())
	})},
	request.TxnFinish: {onPrepared(func(a *kvpb.TxnAttempt) *kvpb.Request { return finishCall(a, true) })},
	request.TxnAbort:  {onPrepared(abortCall)},
	request.TxnForget: {onPrepared(forgetCall)},
	request.OpenTxns:  {onPrepared(func(*kvpb.TxnAttempt) *kvpb.Request { return openTxnsCall() })},
	request.Fetch:     {sameOnValue(fetchCall("a", "b")), onList(fetchOpCall("c", wholeList))},
	request.SetMode: {func(*replyRig) func(int) *kvpb.Request {
		return func(i int) *kvpb.Request { return modeCall(kvpb.ModeKind_MODE_KIND_READ_WRITE, uint64(i+1)) }
	}},
	request.SetGate: {func(*replyRig) func(int) *kvpb.Request {
		return func(int) *kvpb.Request { return closeCall(false) }
	}},
	request.SetFreeze: {func(*replyRig) func(int) *kvpb.Request {
		return func(int) *kvpb.Request { return freezeCall(ownFreeze, "a", beginFreeze) }
	}},
	request.Counters: {func(*replyRig) func(int) *kvpb.Request {
		return func(int) *kvpb.Request {
			return countersCall(slices.Repeat([]string{shopPrefix}, command.MaxCountedNamespaces)...)
		}
	}},
	request.CutStep: {func(x *replyRig) func(int) *kvpb.Request {
		x.cut(7)
		return func(int) *kvpb.Request { return cutCall(7, kvpb.CutStep_CUT_STEP_RENEW) }
	}},
	request.Evict: {func(*replyRig) func(int) *kvpb.Request {
		return func(int) *kvpb.Request { return evictCall(0) }
	}},
	request.PinPage: {func(x *replyRig) func(int) *kvpb.Request {
		onValue(nil)(x)
		index := x.cut(7)
		return func(int) *kvpb.Request { return pinPageCall(7, index) }
	}},
	request.PinGet: {func(x *replyRig) func(int) *kvpb.Request {
		x.fill(collection.List)
		get := &kvpb.PinGetRequest{Cut: 7, Index: x.cut(7), Get: write.OpRead([]byte("c"), wholeList).GetGet()}
		return func(int) *kvpb.Request { return &kvpb.Request{Call: &kvpb.Request_PinGet{PinGet: get}} }
	}},
	request.FetchNodes: {onList(fetchNodesCall("c", 0, wholeList, 0))},
	request.Wait:       {sameOnValue(waitCall("a", 1))},
}

func onList(call *kvpb.Request) form {
	return func(x *replyRig) func(int) *kvpb.Request {
		x.fill(collection.List)
		return func(int) *kvpb.Request { return call }
	}
}

func onManyKeys(call *kvpb.Request) form {
	return func(x *replyRig) func(int) *kvpb.Request {
		for i := range 32 {
			batch := &kvpb.BatchWriteRequest{}
			for j := range command.MaxBatch {
				batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: putCall(fmt.Sprint(i, "/", j), "").GetPut()}})
			}
			x.must(&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}})
		}
		return func(int) *kvpb.Request { return call }
	}
}

func onLongHistory(x *replyRig) func(int) *kvpb.Request {
	page := func(after *kvpb.FeedPosition) *kvpb.Request {
		return &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: &kvpb.FeedPageRequest{After: after}}}
	}
	start := x.must(page(nil)).GetFeedPage().Reached
	for i := range 400 {
		x.must(putCall(fmt.Sprintf("%4000d", i), ""))
	}
	return func(int) *kvpb.Request { return page(start) }
}

func mergedPageCall() *kvpb.Request {
	call := pageCall("", "")
	call.GetScanPage().Others = &kvpb.Targets{Shards: []uint64{2}, Generations: []uint32{1}, Versions: []uint64{1}}
	return call
}

func fetchOpCall(key string, op []byte) *kvpb.Request {
	call := fetchCall(key)
	call.GetFetch().Ops = [][]byte{op}
	return call
}

func TestEveryKindOfRequestStaysWithinTheBudgetAtItsLargest(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run it without -short") // Unlike slowtest.Skip, this also spares the race detector many GiB of copying.
	}
	for kind := request.Unknown + 1; kind < request.NumKinds; kind++ {
		if len(largestRequests[kind]) == 0 {
			t.Errorf("add kind %d to largestRequests", kind)
		}
		for _, form := range largestRequests[kind] {
			t.Run(fmt.Sprint("kind ", kind), func(t *testing.T) {
				x := newReplyRig(t)
				call := form(x)
				if got := request.KindOf(call(0)); got != kind {
					t.Fatalf("the form has kind %d", got)
				}
				x.checkFlood(call)
			})
		}
	}
}

// Each element of a filled collection is nearly as long as a name may be.
const filledElements = 100

func element(i int) []byte { return fmt.Appendf(nil, "%-60000d", i) }

func elements() (all [][]byte) {
	for i := range filledElements {
		all = append(all, element(i))
	}
	return all
}

func words(texts ...string) (all [][]byte) {
	for _, text := range texts {
		all = append(all, []byte(text))
	}
	return all
}

var wholeList = collection.AppendOp(nil, &collection.Op{Code: collection.LRange, Ints: []int64{0, -1}})

// fill stores a collection of 6 MB under "c". The entries of a stream are pending for the consumer "a" of group "g".
func (x *replyRig) fill(t collection.Type) {
	run := func(op collection.Op) {
		x.mustReply(x.must(write.OpWrite([]byte("c"), collection.AppendOp(nil, &op), 0)))
	}
	switch t {
	case collection.Hash:
		op := collection.Op{Code: collection.HSet}
		for i := range filledElements {
			op.Args = append(op.Args, element(i)[:30_000], element(i)[:30_000])
		}
		run(op)
	case collection.Set:
		run(collection.Op{Code: collection.SAdd, Args: elements()})
	case collection.SortedSet:
		run(collection.Op{Code: collection.ZAdd, Args: elements(), Ints: make([]int64, filledElements)})
	case collection.Stream:
		run(collection.Op{Code: collection.XGroupCreate, Flags: collection.XCreate, Ints: []int64{-1}, Args: words("g", "0")})
		for i := range filledElements {
			run(collection.Op{Code: collection.XAdd, Ints: []int64{0, 0, 0, int64(i + 1), 0}, Args: [][]byte{{'f'}, element(i)}})
			run(collection.Op{Code: collection.XReadGroup, Flags: collection.XNew, Ints: []int64{0, 0, 1}, Args: words("g", "a")})
		}
	default:
		run(collection.Op{Code: collection.RPush, Args: elements()})
	}
}

// opForm gives ops the arguments with which they read and return the most of a filled collection.
type opForm struct {
	names string
	op    collection.Op
}

func largestOps() []opForm {
	type op = collection.Op
	const all = filledElements
	field, member, absent := element(0)[:30_000], element(0), element(all)
	piece := collection.Piece{Type: collection.List, Last: true}
	piece.Add(collection.Element{member})
	return []opForm{
		{"usage footprint hlen hreap hkeys hvals hgetall scard smembers llen zcard zprune zinputlen xlen xinfo|stream xinfo|groups", op{}},
		{"dump zinputpage xinfo|full", op{Ints: []int64{0}}},
		{"dump|stretches", op{Ints: []int64{0, all}}},
		{"load", op{Args: [][]byte{collection.AppendPiece(nil, &piece)}}},
		{"hset hsetnx", op{Args: [][]byte{field, field}}},
		{"hdel hget hexists hstrlen hpersist hpttl hpexpiretime", op{Args: [][]byte{field}}},
		{"hexpire", op{Ints: []int64{math.MaxInt32}, Args: [][]byte{field}}},
		{"hincrby", op{Args: words("n"), Ints: []int64{1}}},
		{"hincrbyfloat", op{Args: words("n", "1")}},
		{"hmget", op{Args: slices.Repeat([][]byte{field}, 4)}},
		{"hrandfield srandmember zrandmember", op{Ints: []int64{-all}}},
		{"hscan sscan zscan", op{Ints: []int64{0, all}}},
		{"spop lpop rpop zpopmin zpopmax", op{Ints: []int64{1}}}, // more would be refused (C12)
		{"sadd srem sismember smismember sinterstore sunionstore sdiffstore", op{Args: [][]byte{member}}},
		{"lpush rpush sortstore zrem zscore zmscore zrank zinputscores", op{Args: [][]byte{member}}},
		{"lrange ltrim zrange zremrangebyrank", op{Ints: []int64{0, -1}}},
		{"getrange getbit bitcount bitpos strlen setbit", op{Ints: []int64{0, -1, 1}}},
		{"bitfield_ro", collection.BitFieldOp(fieldInEachChunk(collection.FieldGet))},
		{"bitfield", collection.BitFieldOp(fieldInEachChunk(collection.FieldIncrBy))},
		{"patch setrange append", op{Ints: []int64{1}, Args: [][]byte{member}}},
		{"lindex size", op{Ints: []int64{0}}},
		{"lset lrem zadd zincr zunionstore zinterstore zdiffstore zrangestore", op{Ints: []int64{0}, Args: [][]byte{absent}}},
		{"linsert", op{Args: [][]byte{absent, {}}}},
		{"lpos", op{Ints: []int64{1, 0, 0}, Args: [][]byte{absent}}},
		{"zcount zremrangebyscore", op{Flags: collection.ZByScore, Ints: []int64{0, 0}}},
		{"zremrangebylex", op{Flags: collection.ZByLex, Args: words("-", "+")}},
		{"xadd", op{Flags: collection.XAutoID, Ints: make([]int64, 5), Args: [][]byte{{'f'}, member}}},
		{"xtrim", op{Flags: collection.XMaxLen, Ints: make([]int64, 3)}},
		{"xdel", op{Args: words("1-0")}},
		{"xsetid", op{Ints: []int64{all, 0, -1, 0, 0}}},
		{"xrange", op{Ints: []int64{0, 0, math.MaxInt64, 0, -1}}},
		{"xread", op{Ints: make([]int64, 3)}},
		{"xgroup|create", op{Ints: []int64{-1}, Args: words("other", "0")}},
		{"xgroup|setid", op{Ints: []int64{-1}, Args: words("g", "0")}},
		{"xgroup|destroy xhasgroup xpending xinfo|consumers", op{Args: words("g")}},
		{"xgroup|createconsumer xgroup|delconsumer", op{Args: words("g", "a")}},
		{"xreadgroup", op{Ints: []int64{0, 0, 1}, Args: words("g", "a")}},
		{"xack", op{Args: words("g", "1-0")}},
		{"xpending|range", op{Ints: []int64{0, 0, math.MaxInt64, 0, all, 0}, Args: words("g")}},
		{"xclaim", op{Ints: []int64{0, 0, -1, 0, 0, 1, 0}, Args: words("g", "a")}},
		{"xautoclaim", op{Ints: []int64{0, 1, 0, 0}, Args: words("g", "a")}},
	}
}

func fieldInEachChunk(verb collection.FieldVerb) (fields []collection.BitField) {
	for at := int64(0); at < collection.MaxValue; at += collection.ChunkBytes {
		fields = append(fields, collection.BitField{Verb: verb, Width: 8, Offset: 8 * at, Operand: 1})
	}
	return fields
}

func TestEveryOpStaysWithinTheBudgetAtItsLargest(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run it without -short") // Unlike slowtest.Skip, this also spares the race detector many GiB of copying.
	}
	byName := map[string]collection.Op{}
	for _, form := range largestOps() {
		for name := range strings.FieldsSeq(form.names) {
			byName[name] = form.op
		}
	}
	readOnly := map[collection.Type]*replyRig{}
	for number := range math.MaxUint8 + 1 {
		code := collection.Code(number)
		op, listed := byName[code.String()]
		if code.OutsideLog() { // collection_longread_test.go
			continue
		}
		if code.Known() && !listed && code != collection.Rename { // which reads no node, and replies OK
			t.Errorf("add %v to largestOps", code)
		}
		if !listed {
			continue
		}
		op.Code = code
		encoded := collection.AppendOp(nil, &op)
		if code.Writes() {
			t.Run(code.String(), func(t *testing.T) {
				x := newRigForOps(t, code.Type())
				x.mustReply(x.checkFlood(func(int) *kvpb.Request { return write.OpWrite([]byte("c"), encoded, 0) }))
			})
			continue
		}
		if readOnly[code.Type()] == nil {
			readOnly[code.Type()] = newRigForOps(t, code.Type())
		}
		t.Run(code.String(), func(t *testing.T) {
			x := readOnly[code.Type()]
			x.t = t
			x.mustReply(x.checkFlood(func(int) *kvpb.Request { return write.OpRead([]byte("c"), encoded) }))
			x.checkFlood(func(int) *kvpb.Request { return txnWithOp(encoded) })
		})
	}
}

// newRigForOps has a filled collection, and the level of all ops.
func newRigForOps(t *testing.T, of collection.Type) *replyRig {
	x := newReplyRig(t)
	x.NoteClusterLevel(level.Newest)
	x.pass(time.Second)
	if of == collection.Chunked {
		x.must(&kvpb.Request{Call: &kvpb.Request_SetRange{SetRange: &kvpb.SetRangeRequest{Key: []byte("c"), Offset: collection.MaxValue - 1, Value: []byte{1}}}})
	} else {
		x.fill(of)
	}
	return x
}

func txnWithOp(op []byte) *kvpb.Request {
	read := &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: write.OpRead([]byte("c"), op).GetGet()}}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{read}}}}
}

func (x *replyRig) mustReply(r *kvpb.Response) {
	x.t.Helper()
	if v := replyIn(x.t, r); v.Kind == collection.KindError {
		x.t.Fatalf("the op is refused: %s", v.Bytes)
	}
}

const (
	replyClients = 24
	// unchargedBytes are for the log, the engine and the caches, which share the heap.
	unchargedBytes = 8 << 20
)

// checkFlood sends a request of each client at once, from a router that reads no response. It returns
// the first response.
func (x *replyRig) checkFlood(call func(client int) *kvpb.Request) *kvpb.Response {
	x.t.Helper()
	var requests []*kvpb.Request
	for client := range replyClients {
		requests = append(requests, call(client))
	}
	probe := heaptest.Start(x.replies.used)
	x.sample = func(when string) {
		x.config.Engine.Sync() // until then the engine of tests keeps all that was overwritten
		probe.Sample(when)
	}
	var calls []*pendingCall
	for _, r := range requests {
		calls = append(calls, x.submitUnread(r))
	}
	x.settle()
	x.sample("unsent")
	x.sample = func(string) {}
	probe.Check(x.t, unchargedBytes)
	runtime.KeepAlive(requests)
	if used := x.replies.used(); used > x.config.ReplyBytes {
		x.t.Errorf("replies hold %d KiB of %d", used>>10, x.config.ReplyBytes>>10)
	}
	x.must(getCall("small"))
	x.must(putCall("small", "v"))
	// Costly transactions start a few at a time (R52a), and each may then wait for memory.
	for i := 0; i < replyClients && (x.handle().admission.waitingBytes > 0 || x.replies.waiters() > 0); i++ {
		x.pass(maxReservationWaitMs * time.Millisecond)
	}
	for i, p := range calls {
		if d := p.GetError(); p.Response == nil || (d != nil && (i == 0 || d.Reason != kvpb.Reason_REASON_BUSY)) {
			x.t.Fatalf("client %d got %v", i, p.Response)
		}
	}
	x.readResponses()
	x.wantNoRoomInUse()
	return calls[0].Response
}
