package eval_test

import (
	"flag"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/command"
)

var fullSize = flag.Bool("full-size", false, "move 64 MiB with the budget of a router of 2 GiB, instead of 16 MiB with that of the playground")

// migrate sends the commands with which Laravel moves the jobs that are due.
const migrate = `local delayed, ready, signals = KEYS[1], KEYS[2], KEYS[3]
local due = redis.call('zrangebyscore', delayed, '-inf', ARGV[1])
if #due == 0 then return due end
redis.call('zremrangebyrank', delayed, 0, #due - 1)
local moved = 0
while moved < #due do
	local count = math.min(100, #due - moved)
	redis.call('rpush', ready, unpack(due, moved + 1, moved + count))
	for _ = 1, count do redis.call('rpush', signals, 1) end
	moved = moved + count
end
return due`

// largeScene is a client in a namespace of one shard.
type largeScene struct {
	t *testing.T
	*redis.Client
}

func newLargeScene(t *testing.T, store resp.Store, routerMiB memory.Size) largeScene {
	var budgets memory.Router
	budgets.Divide(routerMiB * memory.MiB)
	_, addr := resptest.Serve(t, store, func(c *resp.Config) {
		resptest.InShop(c)
		c.MaxHeldBytes = int64(budgets.Redis)
	})
	c := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: 10 * time.Minute, MaxRetries: -1})
	t.Cleanup(func() { c.Close() })
	return largeScene{t, c}
}

// expect compares the beginning of a command's reply or error.
func (s largeScene) expect(want any, args ...any) {
	s.t.Helper()
	got, err := s.Do(s.t.Context(), args...).Result()
	if (err != nil && !strings.HasPrefix(err.Error(), fmt.Sprint(want))) || (err == nil && fmt.Sprint(got) != fmt.Sprint(want)) {
		s.t.Errorf("%.60s: got %.80s, %v, want %.80s", fmt.Sprint(args[:2]), fmt.Sprint(got), err, fmt.Sprint(want))
	}
}

func member(i, bytes int) string { return fmt.Sprintf("%07d", i) + strings.Repeat("x", bytes-7) }

func (s largeScene) fill(add, key string, members, bytes int) {
	for i := 0; i < members; {
		args, first := []any{add, key}, i
		for ; i < min(members, first+min(50_000, 4<<20/bytes)); i++ {
			if add == "zadd" {
				args = append(args, i)
			}
			args = append(args, member(i, bytes))
		}
		s.expect(i-first, args...)
	}
}

// X33.
func TestLargeJobsFitARoutersBudget(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run it without -short") // not slowtest.Skip, because the release checks cannot afford it
	}
	n, routerMiB := 16<<10, memory.Size(768)
	if *fullSize {
		n, routerMiB = 64<<10, 2048
	}
	store := resptest.NewStore()
	var fetches atomic.Int64
	s := newLargeScene(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
		if r.GetFetchNodes() != nil {
			fetches.Add(1)
		}
		// A store of 1 GiB, as in the playground, allows 128 MiB, and one of 2 GiB twice that.
		if p := r.GetLargeTxn().GetPiece(); p != nil && (r.SizeVT() > command.MaxEntryBytes || p.MemoryBytes > uint64(max(1024, routerMiB)<<20/8)) {
			return resptest.Refuse(kvpb.Reason_REASON_TOO_LARGE, fmt.Sprintf("a piece has %d bytes, and needs %d", r.SizeVT(), p.MemoryBytes))
		}
		return store.Do(r)
	}), routerMiB)
	last := member(n-1, 1024)
	s.fill("zadd", "z", n, 1024)
	s.expect(n, "eval", "return #redis.call('zrevrange','z',0,-1)", 0)
	if got := fetches.Load(); got > int64(n/100) {
		t.Errorf("reading %d members takes %d requests", n, got)
	}
	payload, err := s.Dump(t.Context(), "z").Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][]any{
		{n, "zrangestore", "to", "z", 0, -1}, {n, "zunionstore", "to", 1, "z"}, {1, "copy", "z", "to"}, {"OK", "restore", "to", 0, payload},
	} {
		s.expect(c[0], c[1:]...)
		s.expect(n-1, "zrank", "to", last)
		s.expect(n-1, "zscore", "to", last)
		s.expect(1, "del", "to")
	}
	s.expect(n, "sort", "z", "alpha", "store", "to")
	s.expect(last, "lindex", "to", n-1)
	s.fill("sadd", "s", n, 1024)
	s.expect(n, "sunionstore", "to", "s")
	s.expect(n, "scard", "to")

	moved, err := s.Eval(t.Context(), migrate, []string{"z", "ready", "notify"}, n).StringSlice()
	if err != nil || len(moved) != n {
		t.Fatalf("%d jobs were moved: %v", len(moved), err)
	}
	s.expect(0, "exists", "z")
	s.expect(last, "lindex", "ready", n-1)
	s.expect(n, "llen", "notify")
	s.expect(n, "eval", "return #redis.call('lpop','ready',ARGV[1])", 0, n)
	s.expect(0, "exists", "ready")

	for _, bytes := range []int{1 << 20, 2 << 10} {
		multi, jobs := s.TxPipeline(), n<<10/bytes
		for i := range jobs {
			multi.HSet(t.Context(), fmt.Sprint("job:", bytes, ":", i), "data", member(i, bytes))
			multi.RPush(t.Context(), fmt.Sprint("queue:", bytes), i)
		}
		if _, err := multi.Exec(t.Context()); err != nil {
			t.Errorf("a MULTI with jobs of %d bytes: %v", bytes, err)
		}
		s.expect(jobs, "llen", fmt.Sprint("queue:", bytes))
	}
}

func TestRestoreAcceptsTheDumpOfManyShortMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run it without -short") // not slowtest.Skip, because the release checks cannot afford it
	}
	s := newLargeScene(t, resptest.NewStore(), 768)
	s.fill("zadd", "z", 100_000, 10)
	s.expect("OK", "restore", "to", 0, s.Dump(t.Context(), "z").Val())
	s.expect(99_999, "zrank", "to", member(99_999, 10))
}

// writeMiB increments n, and writes strings of 1 MiB.
const writeMiB = "for i=1,ARGV[1] do redis.call('set',i,('v'):rep(2^20)) end return redis.call('incr','n')"

// X34.
func TestACommitInPiecesIsWholeOrNothing(t *testing.T) {
	type fault = func(*resptest.Store, *kvpb.Request) *kvpb.Response
	lose := func(m *resptest.Store, r *kvpb.Request) *kvpb.Response {
		m.Do(r)
		return resptest.Refuse(kvpb.Reason_REASON_CONNECTION_LOST, "lost")
	}
	early, last := func(p *kvpb.TxnPiece) bool { return p.GetNumber() == 3 }, (*kvpb.TxnPiece).GetLast
	for name, test := range map[string]struct {
		piece  func(*kvpb.TxnPiece) bool
		fault  fault
		reply  string
		exists int
	}{
		"an early response is lost": {early, lose, "TRYAGAIN", 0},
		"the last response is lost": {last, lose, "UNKNOWN", 3},
		"a power failure loses a piece": {early, func(*resptest.Store, *kvpb.Request) *kvpb.Response {
			return &kvpb.Response{Answer: &kvpb.Response_LargeTxn{LargeTxn: &kvpb.LargeTxnResponse{Txn: &kvpb.TxnResponse{Succeeded: true, Applied: true}}}}
		}, "1", 3},
		"a read key changes": {early, func(m *resptest.Store, r *kvpb.Request) *kvpb.Response {
			key := r.GetLargeTxn().Piece.Key // one of the script's keys, whose names have one character
			m.Data.Put(string(key[:len(key)-1])+"n", "7")
			return nil
		}, "8", 3},
	} {
		t.Run(name, func(t *testing.T) {
			m := resptest.NewStore()
			var struck atomic.Bool
			s := newLargeScene(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
				if test.piece(r.GetLargeTxn().GetPiece()) && !struck.Swap(true) {
					return test.fault(m, r)
				}
				return nil
			}), 768)
			s.expect(test.reply, "eval", writeMiB, 0, 9)
			// The router closes the first connection after UNKNOWN, and the client may not have noticed yet.
			other := largeScene{t, redis.NewClient(&redis.Options{Addr: s.Options().Addr, ReadTimeout: time.Minute})}
			defer other.Close()
			other.expect(test.exists, "exists", 1, 9, "n")
		})
	}
}

func TestAJobThatCannotBeLargeEnoughWritesNothing(t *testing.T) {
	for want, s := range map[string]largeScene{
		"needs more than the 33554432 bytes of memory": newLargeScene(t, resptest.NewStore(), 256),
		"writes more than 83886080 bytes":              newLargeScene(t, resptest.NewStore(), 2048),
	} {
		s.expect("ERR 'eval' "+want, "eval", writeMiB, 0, 81)
		s.expect(0, "exists", 1, "n")
	}
}

func TestOutsideANamespaceALargeCommitNeedsOneTag(t *testing.T) {
	const write = "for i=1,9 do redis.call('set','{t}'..i,('v'):rep(2^20)) end "
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for _, source := range []string{write + "redis.call('get','other')", "redis.call('get','other') " + write} {
		if got := c.Do("eval", source, "0"); !strings.Contains(got, "one {tag}") {
			t.Errorf("got %q", got)
		}
	}
	resptest.Exchange(t, c, "exists {t}1 {t}9", ":0")
	c.Do("eval", write, "0")
	resptest.Exchange(t, c, "exists {t}1 {t}9", ":2")
}

func TestATransactionReturnsMoreThanAStoreCan(t *testing.T) {
	value := strings.Repeat("v", 3<<20)
	for _, layout := range []func(*resp.Config){nil, resptest.InShop} {
		_, addr := resptest.Serve(t, resptest.NewStore(), layout)
		s := largeScene{t, redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: time.Minute, MaxRetries: -1})}
		defer s.Close()
		s.expect("OK", "mset", 0, value, 1, value)
		for _, test := range []struct {
			first string
			gets  int
			fits  bool
		}{{"incr", 4, true}, {"get", 4, true}, {"incr", 30, false}} {
			multi := s.TxPipeline()
			multi.Do(t.Context(), test.first, "n")
			var last *redis.StringCmd
			for i := range test.gets {
				last = multi.Get(t.Context(), fmt.Sprint(i%2))
			}
			_, err := multi.Exec(t.Context())
			if (test.fits && last.Val() != value) || (!test.fits && !strings.Contains(fmt.Sprint(err), "would return more than")) {
				t.Errorf("%+v: got %d bytes, %v", test, len(last.Val()), err)
			}
			s.expect(1, "get", "n")
		}
	}
}

func TestAJobValidatesMoreKeysThanOneRequestHolds(t *testing.T) {
	const read = "local long = ('k'):rep(4000) for i=1,2200 do redis.call('get',long..i) end local flag = redis.call('get','flag') "
	m := resptest.NewStore()
	var flagKey atomic.Pointer[string]
	var raise atomic.Bool
	s := newLargeScene(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if put := r.GetPut(); put != nil {
			flagKey.Store(new(string(put.Key)))
		}
		if r.GetLargeTxn().GetPiece() != nil && raise.Swap(false) {
			m.Data.Put(*flagKey.Load(), "up")
		}
		if r.SizeVT() > command.MaxBatchBytes {
			return resptest.Refuse(kvpb.Reason_REASON_TOO_LARGE, "the request is too large")
		}
		return nil
	}), 768)
	s.expect("OK", "set", "flag", "down")
	s.expect("down", "eval", read+"return flag", 0)
	raise.Store(true)
	began := time.Now()
	s.expect("up", "eval", read+"while flag == 'down' do end return flag", 0)
	if took := time.Since(began); took > time.Minute {
		t.Errorf("the loop on a stale read ends only after %v", took)
	}
}
