package resp_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestSortKeepsItsOrderWithWritesToTheKeysOfItsPatterns(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "rpush l a b; set wb 5", ":2 +OK")
	for range 20 {
		resptest.Exchange(t, c, "set wa 1; sort l by w*; set wa 9; sort_ro l by nosort get w*; set wa 2", "+OK *2 a b +OK *2 9 5 +OK")
		resptest.Exchange(t, c, "multi; sort l by w*; exec; set wa 9", "+OK +QUEUED *1 *2 a b +OK")
	}
}

func TestReadsThatRunOneByOneAreCharged(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	resptest.Exchange(t, c, "hset h a "+strings.Repeat("v", 3<<20), ":1")
	waittest.Until(t, "the write is released", func() bool { return s.Held() == 0 })
	c.Send(resptest.Commands(strings.Repeat("hget h a; ", 20) + "hlen h"))
	waittest.Until(t, "the reply that the client does not read is charged", func() bool { return s.Held() >= 3<<20 })
	c.Close()
	waittest.Until(t, "all is released", func() bool { return s.Held() == 0 })
}

// repliesWith answers every write with one reply of an op.
func repliesWith(r collection.Reply) resptest.Intercepted {
	response := (&write.Result{Op: command.Collection, Applied: true, Text: string(r)}).Response()
	return resptest.Intercept(resptest.NewStore(), func(*kvpb.Request) *kvpb.Response { return response })
}

func TestAPopOfManyElementsIsNotDecoded(t *testing.T) {
	const elements = 200_000
	var b collection.Builder
	items := make([]collection.Value, elements)
	for i := range items {
		items[i].Kind = collection.KindBulk
	}
	b.Value(collection.Value{Kind: collection.KindArray, Len: elements, Items: items})
	s, addr := resptest.Serve(t, repliesWith(b.Reply()), nil)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	redistest.Dial(t, addr).Send(resptest.Commands(fmt.Sprint("lmpop 1 l left count ", elements)))
	waittest.Until(t, "the reply has begun", func() bool { return s.BytesOut() > 0 })
	runtime.ReadMemStats(&after)
	if taken := after.TotalAlloc - before.TotalAlloc; taken > 32*elements {
		t.Errorf("a reply of %d KiB took %d KiB", len(b.Reply())>>10, taken>>10)
	}
}

// Their responses cannot be refused, so a new connection may have only few in flight.
func TestPopsThatFollowPushesStartFewAtOnce(t *testing.T) {
	m := resptest.NewStore()
	var waiting atomic.Int64
	m.Hold = func(_ *kvpb.Request, carryOut func()) bool {
		waiting.Add(1)
		t.Cleanup(carryOut)
		return true
	}
	var commands strings.Builder
	for i := range 50 {
		fmt.Fprintf(&commands, "rpush l%d a; lpop l%d 1000; ", i, i)
	}
	c := resptest.Dial(t, m, resptest.Concurrent)
	c.Send(resptest.Commands("ping; " + commands.String() + "ping"))
	resptest.ExpectPushes(t, c, "+PONG") // it is sent once all requests of the batch have started
	if n := waiting.Load(); n > 5 {
		t.Errorf("%d requests are in flight", n)
	}
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Hold = nil
}

func TestABlockingCommandIsChargedOnce(t *testing.T) {
	const quota = 20
	for command, keys := range map[string]int{"blpop q 0": 1, "blpop q r 0": 2, "blmove q r left left 0": 2} {
		s := newBlockScene(t, func(c *resp.Config) { c.Guard = resptest.GuardWithQuota(&pdpb.Quota{RequestsPerSecond: quota}) })
		c := s.block(command)
		for range 3 {
			tried := s.server.EmptyTries()
			s.store.endWaits(func(*heldWait) (bool, bool, uint64) { return true, true, 0 })
			s.until("the client waits again", func() bool { return s.server.EmptyTries() > tried && s.store.countWaits() > 0 })
		}
		s.do("rpush q a", ":1")
		c.Answer()
		charged := quota - 1 // the push
		for charged >= 0 && c.Do("get", "a")[0] != '-' {
			charged--
		}
		if charged != keys {
			t.Errorf("%s: %d requests, want %d", command, charged, keys)
		}
	}
}
