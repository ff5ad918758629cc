package guard_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// countTime is how long a count of a stored takes.
const countTime = 10 * time.Millisecond

// stored is a cluster's data: the key "a", so many times with so many bytes. A count of negative keys fails.
type stored struct{ keys, bytes atomic.Int64 }

// countedBy returns a caller under a quota of the cluster, after its first count. It needs a bubble.
func (s *stored) countedBy(t *testing.T, q *pdpb.Quota) (*guard.Guard, *guard.Caller) {
	g, c := enforcing(&pdpb.AccessPolicy{Quota: q})
	go g.CountData(t.Context(), guard.Sources{Scan: func(ctx context.Context, _ guard.Span, _ bool, visit func([]byte, uint64) bool) error {
		select {
		case <-time.After(countTime):
		case <-ctx.Done():
		}
		if s.keys.Load() < 0 {
			return errors.New("no quorum")
		}
		for n := s.keys.Load(); n > 0 && visit([]byte("a"), uint64(s.bytes.Load())); n-- {
		}
		return nil
	}}, slog.New(slog.DiscardHandler))
	expect(t, c, allowed, get("a"))
	pass(2 * countTime)
	return g, c
}

func (s *stored) set(keys, bytes int64) {
	s.keys.Store(keys)
	s.bytes.Store(bytes)
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func putOf(bytes int) *kvpb.Request {
	return writing("a", write.Write{Op: command.Put, Value: make([]byte, bytes-len("a"))})
}

// reserveAll returns the reservations that are granted for a request, up to 1,000.
func reserveAll(t *testing.T, c *guard.Caller, r *kvpb.Request) (all []*guard.Reservation) {
	t.Helper()
	for len(all) < 1000 {
		reservation, d := c.ReserveFor("test", r, nil)
		if d != nil {
			if d.Reason != kvpb.Reason_REASON_BUSY {
				t.Fatal(d)
			}
			break
		}
		all = append(all, reservation)
	}
	return all
}

func TestAtAQuotaOnlyWritesThatDrainPassUpToTwiceTheLimit(t *testing.T) {
	overwrite := writing("a", write.Write{Op: command.Put, Condition: present()})
	for name, test := range map[string]struct {
		keys, bytes                       int64
		adds, overwrites, delivers, moves kvpb.Reason
	}{
		"below both":         {9, 100, allowed, allowed, allowed, allowed},
		"keys":               {10, 1, full, allowed, allowed, allowed},
		"twice the keys":     {20, 1, full, allowed, allowed, full},
		"storage":            {1, 1000, full, full, allowed, allowed},
		"twice the storage":  {1, 2000, full, full, full, full},
		"storage, many keys": {500, 2, full, full, allowed, full},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				var s stored
				s.set(test.keys, test.bytes)
				_, c := s.countedBy(t, &pdpb.Quota{Keys: 10, StorageBytes: 1000})
				expect(t, c, test.adds, append(ops("a", collection.HSet), put("a"), ops("a", collection.Load)[0])...)
				expect(t, c, test.overwrites, overwrite)
				expect(t, c, test.delivers, ops("a", collection.XReadGroup)...)
				expect(t, c, allowed, append(ops("a", collection.HDel), get("a"), writing("a", write.Write{Op: command.Delete}))...)
				for move, want := range map[guard.Move]kvpb.Reason{guard.MoveToNewKey: test.moves, guard.MoveToExistingKey: allowed} {
					if d := c.AuthorizePart("test", put("a"), guard.Part{Move: move}); d.GetReason() != want {
						t.Errorf("move %d: got %v, want %v", move, d, want)
					}
				}
			})
		})
	}
}

func TestAWriteThatIsLargerThanTheQuotaIsRefused(t *testing.T) {
	_, c := enforcing(policy("secret", &pdpb.Quota{StorageBytes: 1000}))
	expect(t, c, allowed, putOf(1000))
	expect(t, c, full, putOf(1001), writing("a", write.Write{Op: command.SetRange, Number: 1000}), writing("a", write.Write{Op: command.SetBit, Number: 8000}))
}

func TestRoutersShareWhatMayBeWrittenBetweenTwoCounts(t *testing.T) {
	for _, test := range []struct {
		limit, stored, write, routers, want int
	}{
		{8000, 0, 100, 1, 80},
		{8000, 0, 100, 4, 20},
		{8000, 5000, 100, 1, 30},
		{8000, 7999, 100, 1, 10},
		{256 << 20, 0, 1 << 20, 1, 64},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			var s stored
			s.set(1, int64(test.stored))
			g, c := s.countedBy(t, &pdpb.Quota{StorageBytes: uint64(test.limit)})
			g.ShareAmong(test.routers)
			if got := len(reserveAll(t, c, putOf(test.write))); got != test.want {
				t.Errorf("%+v: %d writes", test, got)
			}
		})
	}
}

func TestWritesStartACountWhichForgetsOnlyThoseThatHaveEnded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s stored
		_, c := s.countedBy(t, &pdpb.Quota{StorageBytes: 8000})
		for _, r := range reserveAll(t, c, putOf(100))[:30] {
			r.Settle()
		}
		pass(5 * countTime)
		again := reserveAll(t, c, putOf(100))
		if len(again) != 30 {
			t.Fatalf("%d writes after 30 have ended", len(again))
		}

		s.set(-1, 0)
		again[0].Settle()
		pass(2 * time.Second)
		if got := len(reserveAll(t, c, putOf(100))); got != 1 {
			t.Errorf("%d writes after one has ended and a count has failed", got)
		}
	})
}

func TestOnlyTheZerosThatAnOffsetAddsAreReserved(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s stored
		_, c := s.countedBy(t, &pdpb.Quota{StorageBytes: 16_000})
		setBit := func(key string) *kvpb.Request {
			return writing(key, write.Write{Op: command.SetBit, Number: 8 * 6000, Value: []byte("1")})
		}
		s.set(1, 6001)
		for range 2 { // the second time the count has found the length
			all := reserveAll(t, c, setBit("a"))
			if len(all) != 1000 {
				t.Fatalf("only %d writes to one bitmap", len(all))
			}
			for _, r := range all {
				r.Settle()
			}
			pass(2 * time.Second)
		}
		for key, want := range []bool{true, true, false} {
			if _, d := c.ReserveFor("test", setBit(string(rune('b'+key))), nil); (d == nil) != want {
				t.Errorf("new bitmap %d: %v", key, d)
			}
		}
	})
}
