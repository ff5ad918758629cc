package callstream_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestResponsesAreMatchedToCalls(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open})
		first, second := send(t, s, "a"), send(t, s, "b")

		wire := far.accept(t)
		got := wire.receive(t, 2)
		wire.answer(got[1], got[0]) // out of order

		for key, c := range map[string]*watched{"a": first, "b": second} {
			c.wait(t)
			if c.Fate != callstream.Answered || string(c.Response.GetGet().GetValue()) != key {
				t.Errorf("%s: fate %v, answer %v", key, c.Fate, c.Response)
			}
		}
	})
}

// While one message is being written, the next one fills.
func TestCallsShareMessages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		var mu sync.Mutex
		var messages []int
		s := start(t, callstream.Config{Open: far.open, MaxBatch: 10, Sent: func(n int) {
			mu.Lock()
			defer mu.Unlock()
			messages = append(messages, n)
		}})
		wire := far.accept(t)
		// The wire accepts nothing yet, so the first message blocks the writer.
		send(t, s, "k0")
		for i := range 25 {
			send(t, s, fmt.Sprint("k", i+1))
		}
		wire.receive(t, 26)
		synctest.Wait() // The last message is counted after it has arrived.
		mu.Lock()
		defer mu.Unlock()
		if len(messages) > 5 {
			t.Errorf("26 calls took %d messages: %v", len(messages), messages)
		}
		for _, n := range messages {
			if n > 10 {
				t.Errorf("a message of %d calls, at most 10 are allowed", n)
			}
		}
	})
}

// The wait that the caller has allowed is no queue delay.
func TestADelayedCallLeavesAtAFlushOrBeforeTheNextCall(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open, MaxQueueDelay: time.Millisecond})
		wire := far.accept(t)
		delay := func(key string) {
			synctest.Wait() // A writer that is still awake takes a delayed call along.
			c := newCall(key, time.Minute)
			c.Delay = time.Second
			if err := s.Send(&c.Call); err != nil {
				t.Fatal(err)
			}
			time.Sleep(c.Delay) // of virtual time
			if early := wire.poll(); len(early) > 0 {
				t.Fatalf("%v has left by itself", early)
			}
		}
		delay("flushed")
		s.Flush()
		if ms := wire.receive(t, 1)[0].TimeoutMs; ms >= 59_000 {
			t.Errorf("the server is told %d ms, although a second of the minute has passed", ms)
		}
		hurried := newCall("hurried", 2*time.Second)
		hurried.Delay = time.Second
		if err := s.Send(&hurried.Call); err != nil {
			t.Fatal(err)
		}
		wire.receive(t, 1)
		delay("first")
		send(t, s, "second")
		if got := wire.receive(t, 2); string(got[0].GetGet().Key) != "first" {
			t.Errorf("the order is %v", got)
		}
	})
}

// A sent call may have taken effect; a queued call has not.
func TestBrokenStreamDistinguishesSentFromUnsent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open, MaxBatch: 1})
		wire := far.accept(t)
		one := send(t, s, "sent")
		wire.receive(t, 1)
		two := send(t, s, "stuck") // the writer holds it: the wire takes nothing more
		wire.awaitWriter(t)
		three := send(t, s, "queued")
		wire.snap(errors.New("cable cut"))

		for _, c := range []struct {
			call *watched
			want callstream.Fate
		}{{one, callstream.Lost}, {two, callstream.Lost}, {three, callstream.Unsent}} {
			c.call.wait(t)
			if c.call.Fate != c.want {
				t.Errorf("%s: fate %v, want %v", c.call.key(), c.call.Fate, c.want)
			}
		}
	})
}

// Calls are refused while disconnected, so that the caller can try another server.
func TestCallsFailFastUntilReconnected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		far.refuse(errors.New("connection refused"))
		s := start(t, callstream.Config{Open: far.open, MaxBackoff: 10 * time.Millisecond})
		early := newCall("early", time.Minute)
		if s.Send(&early.Call) == nil {
			early.wait(t)
			if early.Fate != callstream.Unsent {
				t.Fatalf("fate %v", early.Fate)
			}
		}
		waittest.Until(t, "the store is down for some time", func() bool {
			var down *callstream.DownError
			return errors.As(s.Err(), &down) && time.Since(down.Since) > 30*time.Millisecond
		})
		far.refuse(nil)
		wire := far.accept(t)
		waittest.Until(t, "the store is back", func() bool { return s.Err() == nil })
		late := send(t, s, "late")
		wire.answer(wire.receive(t, 1)...)
		late.wait(t)
	})
}

func TestDeadlines(t *testing.T) { waittest.InVirtualTime(t, deadlinesHold) }

func deadlinesHold(t *testing.T) {
	far := newFar()
	s := start(t, callstream.Config{Open: far.open, MaxBatch: 1})
	wire := far.accept(t)
	gone := sendFor(t, s, "gone", 30*time.Millisecond)
	asked := wire.receive(t, 1)
	stuck := sendFor(t, s, "stuck", time.Minute)
	wire.awaitWriter(t)
	waiting := sendFor(t, s, "waiting", 20*time.Millisecond)

	gone.wait(t)
	waiting.wait(t)
	if gone.Fate != callstream.Lost || waiting.Fate != callstream.Unsent || !errors.Is(gone.Cause, callstream.ErrDeadline) {
		t.Fatalf("sent: %v (%v), queued: %v", gone.Fate, gone.Cause, waiting.Fate)
	}
	if ms := asked[0].TimeoutMs; ms == 0 || ms >= 30 {
		t.Errorf("the other side was told %d ms, less than 30 were left", ms)
	}
	wire.answer(asked...) // late: dropped, and the stream goes on
	rest := wire.receive(t, 1)
	if string(rest[0].GetGet().Key) != "stuck" {
		t.Fatalf("sent %q: a call whose deadline passed in the queue must not leave", rest[0].GetGet().Key)
	}
	wire.answer(rest...)
	stuck.wait(t)
	if late := newCall("late", -time.Second); !errors.Is(s.Send(&late.Call), callstream.ErrDeadline) {
		t.Error("a call whose deadline had passed was taken")
	}
}

// The server hangs while its kernel accepts all data. Until then calls may take any time.
func TestAnUnresponsiveServerIsDropped(t *testing.T) {
	waittest.InVirtualTime(t, dropsUnresponsiveServer)
}

func dropsUnresponsiveServer(t *testing.T) {
	far := newFar()
	var still atomic.Bool
	s := start(t, callstream.Config{Open: far.open, Alive: func(ctx context.Context) error {
		if still.Load() {
			<-ctx.Done()
		}
		return ctx.Err()
	}})
	wire := far.accept(t)
	slow := send(t, s, "slow")
	wire.receive(t, 1)
	time.Sleep(50 * time.Second) // of virtual time
	if s.Inflight() != 1 {
		t.Fatalf("a slow call is settled: %v", slow.Cause)
	}
	still.Store(true)
	slow.wait(t)
	if slow.Fate != callstream.Lost || !strings.Contains(slow.Cause.Error(), "unresponsive") {
		t.Errorf("fate %v, because %v", slow.Fate, slow.Cause)
	}
	far.accept(t)
}

func TestInflightIsBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open, MaxInflight: 2})
		wire := far.accept(t)
		send(t, s, "a")
		b := send(t, s, "b")
		if err := s.Send(&newCall("c", time.Minute).Call); !errors.Is(err, callstream.ErrBusy) {
			t.Fatalf("the third call of two: %v", err)
		}
		if !s.Abandon(&b.Call, context.Canceled) || s.Inflight() != 1 {
			t.Fatal("an abandoned call keeps its place")
		}
		send(t, s, "c")
		wire.receive(t, 2)
	})
}

func TestParkedCallsTakeNoSlot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open, MaxInflight: 1})
		far.accept(t)
		first, second := newCall("a", time.Minute), newCall("b", time.Minute)
		first.Parked, second.Parked = true, true
		if err := s.Send(&first.Call); err != nil {
			t.Fatal(err)
		}
		send(t, s, "c")
		if err := s.Send(&second.Call); err != nil {
			t.Fatalf("a parked call at a full stream: %v", err)
		}
		s.Abandon(&first.Call, context.Canceled)
		if err := s.Send(&newCall("d", time.Minute).Call); !errors.Is(err, callstream.ErrBusy) {
			t.Fatalf("the end of a parked call freed a slot: %v", err)
		}
	})
}

// Abandoned calls do not accumulate while the stream is blocked.
func TestAbandonedCallsAreFreed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open})
		wire := far.accept(t)
		send(t, s, "stuck")
		wire.awaitWriter(t)
		for range 200 {
			if c := send(t, s, strings.Repeat("k", 1<<20)); !s.Abandon(&c.Call, context.Canceled) {
				t.Fatal("an unsent call has completed")
			}
		}
		var m runtime.MemStats
		runtime.GC()
		if runtime.ReadMemStats(&m); m.HeapAlloc > 100<<20 {
			t.Errorf("%d MiB are taken", m.HeapAlloc>>20)
		}
		send(t, s, "next")
		if got := wire.receive(t, 2); string(got[1].GetGet().Key) != "next" {
			t.Errorf("%.10q was sent", got[1].GetGet().Key)
		}
	})
}

// A call larger than all that may be in flight goes alone.
func TestInflightBytesAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open, MaxInflightBytes: 10})
		wire := far.accept(t)
		large := send(t, s, "much longer than ten bytes")
		if err := s.Send(&newCall("b", time.Minute).Call); !errors.Is(err, callstream.ErrBusy) {
			t.Fatalf("a second call beside a large one: %v", err)
		}
		wire.answer(wire.receive(t, 1)...)
		large.wait(t)
		send(t, s, "b")
		wire.receive(t, 1)
	})
}

// A GoAway fails unsent calls; the others still get their responses.
func TestGoAwayFailsOnlyUnsentCalls(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		far := newFar()
		s := start(t, callstream.Config{Open: far.open, MaxBatch: 1})
		wire := far.accept(t)
		one := send(t, s, "one")
		asked := wire.receive(t, 1)
		two := send(t, s, "two")
		wire.awaitWriter(t)
		three := send(t, s, "three")
		wire.say(callstream.GoAway("store 1"))
		three.wait(t)
		if three.Fate != callstream.Unsent || !errors.Is(s.Err(), callstream.ErrStopping) {
			t.Fatalf("fate %v, stream %v", three.Fate, s.Err())
		}
		wire.answer(asked...)
		one.wait(t)
		wire.answer(wire.receive(t, 1)...)
		two.wait(t)
		if one.Fate != callstream.Answered || two.Fate != callstream.Answered {
			t.Fatalf("one %v, two %v", one.Fate, two.Fate)
		}
	})
}

// Under any stream failure, every accepted call completes exactly once, and the server never
// sees a call that is reported as unsent.
func TestEveryCallCompletesOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		far := newFar()
		s, err := callstream.New(callstream.Config{
			Open: far.open, MaxInflight: 8, MaxBatch: rapid.IntRange(1, 4).Draw(t, "batch"), MaxBackoff: time.Millisecond,
		})
		if err != nil {
			t.Fatal(err)
		}
		var calls []*watched
		var asked []*kvpb.Request
		wire := far.acceptNow()
		t.Repeat(map[string]func(*rapid.T){
			"send": func(t *rapid.T) {
				c := newCall(fmt.Sprint(len(calls)), time.Duration(rapid.IntRange(1, 50).Draw(t, "ms"))*time.Millisecond)
				if s.Send(&c.Call) == nil {
					calls = append(calls, c)
				}
			},
			"receive": func(*rapid.T) { asked = append(asked, wire.poll()...) },
			"answer": func(*rapid.T) {
				if len(asked) > 0 && len(wire.in) < cap(wire.in) {
					wire.answer(asked[0])
					asked = asked[1:]
				}
			},
			"snap": func(*rapid.T) {
				asked = append(asked, wire.poll()...)
				wire.snap(errors.New("snap"))
				wire, asked = far.acceptNow(), nil
			},
			"abandon": func(t *rapid.T) {
				if len(calls) > 0 {
					c := calls[rapid.IntRange(0, len(calls)-1).Draw(t, "which")]
					if s.Abandon(&c.Call, context.Canceled) {
						c.Settled(&c.Call)
					}
				}
			},
		})
		s.Close()
		for _, c := range calls {
			if n := c.times.Load(); n != 1 {
				t.Fatalf("call %s was settled %d times", c.key(), n)
			}
			if _, seen := far.seen.Load(c.key()); seen && c.Fate == callstream.Unsent {
				t.Fatalf("call %s is said to be unsent, yet it arrived", c.key())
			}
		}
	})
}

func TestBadConfigIsRefused(t *testing.T) {
	if _, err := callstream.New(callstream.Config{}); err == nil {
		t.Error("no way to open a wire")
	}
	open := func(context.Context) (callstream.Wire, error) { return nil, io.EOF }
	if _, err := callstream.New(callstream.Config{Open: open, MaxBatchBytes: callstream.MaxMessageBytes}); err == nil {
		t.Error("batches that leave no room for one more call")
	}
}
