package router_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/request"
)

func wantLastWait(t *testing.T, h *livetest.Fixture, want string, attempts uint32) {
	t.Helper()
	synctest.Wait()
	slow := slowRequests(t, h)
	if len(slow) == 0 {
		t.Fatal("no request was slow")
	}
	s := slow[0]
	if got := s.Waited.Text(string(s.Waited.GetKey().GetPrefix())); got != want || s.Attempts < attempts || 2*s.Waited.GetTookUs() < s.TookUs {
		t.Errorf("got %q, want %q: %v", got, want, s)
	}
}

func TestAWaitForALockNamesItsKeyAndBlamesNoStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{SlowRequest: 100 * time.Millisecond})
		b.abandon(t, request.TxnFinish)
		b.Lead(b.ShardOf(b.from), 0)
		other := livetest.KeysOfStores(b.Fixture, 3)[2]
		for _, lastIsUnanswered := range []bool{false, true} {
			for _, call := range []func() error{
				func() error {
					_, err := b.KV.Put(livetest.Within(t, 2*time.Second), &kvpb.PutRequest{Key: []byte(b.to)})
					return err
				},
				func() error {
					_, err := b.KV.Txn(livetest.Within(t, 2*time.Second), transferOf(other, b.to))
					return err
				},
			} {
				silentFrom := time.Now().Add(1600 * time.Millisecond)
				b.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
					return nil, lastIsUnanswered && time.Now().After(silentFrom)
				})
				err := call()
				b.Play(nil)
				if text := fmt.Sprint(err); !strings.Contains(text, fmt.Sprintf("key %q", b.to)) || strings.Contains(text, "had not answered") {
					t.Errorf("got %v", err)
				}
				wantLastWait(t, b.Fixture, "the lock on "+b.to, 2)
			}
		}
	})
}

func TestASlowRequestNamesTheElectionOrWhatItsStoreReports(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{SlowRequest: 100 * time.Millisecond})
		for want, waited := range map[string]*kvpb.Wait{"store 1": nil, "its own earlier work": {Cause: kvpb.Wait_CAUSE_OWN_WORK, Micros: 150_000}} {
			b.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
				time.Sleep(200 * time.Millisecond) // the store is slow
				answer := apply()
				answer.Waited = waited
				return answer, true
			})
			b.Put(t, b.from, "v")
			wantLastWait(t, b.Fixture, want, 1)
		}
		b.Play(nil)
		shard := b.ShardOf(b.from)
		b.Lead(shard, 0)
		time.AfterFunc(time.Second, func() { b.Lead(shard, 2) })
		b.Put(t, b.from, "v")
		wantLastWait(t, b.Fixture, fmt.Sprint("a leader of shard ", shard), 2)
	})
}
