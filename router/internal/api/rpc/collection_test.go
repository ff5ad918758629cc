package rpc_test

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func dumpFields(t *testing.T, c *client.Client, key string, from client.Source) (fields map[string]string, pieces []client.Piece) {
	t.Helper()
	fields = map[string]string{}
	for p, err := range c.Dump(t.Context(), []byte(key), from) {
		if err != nil {
			t.Fatalf("dump %s: %v", key, err)
		}
		pieces = append(pieces, p)
		for _, e := range p.Elements {
			fields[string(e[0])] = string(e[1])
		}
	}
	return fields, pieces
}

func dumpError(t *testing.T, c *client.Client, key string, from client.Source) (err error) {
	for _, err = range c.Dump(t.Context(), []byte(key), from) {
	}
	return err
}

func TestACollectionIsCopiedByDumpAndLoad(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		c, expiry := h.Client(t, client.Options{}), time.Now().Add(time.Hour).Truncate(time.Millisecond)
		h.Put(t, "from", "a string")
		first := livetest.MustLoad(t, c, "from", livetest.HashPiece(0, 2000, false))
		if _, pieces := dumpFields(t, c, "from", client.Source{}); len(pieces) != 0 {
			t.Errorf("half a collection has %d pieces", len(pieces))
		}
		last := livetest.MustLoad(t, c, "from", livetest.HashPiece(2000, 3000, true), client.IfVersion(first.Version), client.ExpireAt(expiry))

		fields, pieces := dumpFields(t, c, "from", client.Source{})
		if len(fields) != 3000 || fields["field2999"] != "2999" || len(pieces) != 2 || pieces[1].Version != last.Version || !pieces[1].Expiry.Equal(expiry) {
			t.Fatalf("got %d fields in %d pieces", len(fields), len(pieces))
		}
		for _, p := range pieces {
			livetest.MustLoad(t, c, "to", p)
		}
		if copied, _ := dumpFields(t, c, "to", client.Source{}); !reflect.DeepEqual(copied, fields) {
			t.Errorf("the copy has %d fields", len(copied))
		}

		var err error
		for _, err = range c.Dump(t.Context(), []byte("to"), client.Source{}) {
			livetest.MustLoad(t, c, "to", livetest.HashPiece(0, 1, true))
		}
		if !errors.Is(err, client.ErrChanged) {
			t.Errorf("after a write between two pieces: %v", err)
		}
	})
}

func TestBadPiecesAreRefusedWithoutAnEffect(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		c := h.Client(t, client.Options{})
		h.Put(t, "k", "stays")
		for text, p := range map[string]client.Piece{
			"no collection": {Last: true},
			"split it":      livetest.HashPiece(0, 3000, true),
			"may be empty":  livetest.HashPiece(0, 0, false),
			"wrong kind":    livetest.HashPiece(5, 6, true),
		} {
			if _, err := c.Load(t.Context(), []byte("k"), p, client.TTL(time.Millisecond)); !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want %q", err, text)
			}
		}
		if w, err := c.Load(t.Context(), []byte("k"), livetest.HashPiece(0, 1, true), client.IfAbsent()); w.Applied || err != nil {
			t.Errorf("with a condition that fails: %+v, %v", w, err)
		}
		if err := dumpError(t, c, "k", client.Source{}); !errors.Is(err, client.ErrWrongType) || h.Get(t, "k") != "stays" {
			t.Errorf("the dump of a string: %v", err)
		}
	})
}

func TestALoadWhoseResponseIsLostTakesEffectOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		c := h.Client(t, client.Options{})
		livetest.MustLoad(t, c, "k", livetest.HashPiece(0, 5, false))
		var lost atomic.Bool
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if lost.Swap(true) {
				return nil, false
			}
			apply()
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "planted")), true
		})
		livetest.MustLoad(t, c, "k", livetest.HashPiece(5, 9, true))
		if fields, _ := dumpFields(t, c, "k", client.Source{}); len(fields) != 9 || h.Replayed() != 1 {
			t.Errorf("%d fields after %d replays", len(fields), h.Replayed())
		}
	})
}

func TestADumpOfACutAsksThePinOfItsKeyAndRenewsTheOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		c := h.Client(t, client.Options{})
		livetest.MustLoad(t, c, "k", livetest.HashPiece(0, 5, true))
		playPins(h.Cluster)
		made, err := c.CreateCut(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		renewed := make(chan uint64, 8)
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetCutStep().GetStep() == kvpb.CutStep_CUT_STEP_RENEW {
				renewed <- r.Target.Shard
			}
			if r.GetPinGet() == nil {
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "planted")), true
			}
			r.Call = &kvpb.Request_Get{Get: r.GetPinGet().Get} // another shard would refuse the key
			return &kvpb.Response{Answer: &kvpb.Response_PinGet{PinGet: apply().GetGet()}}, true
		})
		if fields, _ := dumpFields(t, c, "k", client.Source{Cut: made.Token}); len(fields) != 5 {
			t.Errorf("got %v", fields)
		}
		for range 4 {
			<-renewed
		}
		if err := dumpError(t, c, "k", client.Source{Cut: made.Token, StaleBy: time.Second}); !errors.Is(err, client.ErrRefused) {
			t.Errorf("a stale dump of a cut: %v", err)
		}
	})
}

func TestAScanListsCollectionsWithTheirType(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 8, router.Config{})
		c := h.Client(t, client.Options{})
		for _, key := range []string{"a", "b", "c", "e"} {
			h.Put(t, key, "v")
		}
		livetest.MustLoad(t, c, "d", livetest.HashPiece(0, 1, true))
		for want, r := range map[string]client.Range{
			"e=v d=<hash> c=v b=v a=v ": {Reverse: true, WithTypes: true},
			"a=v b=v c=v ":              {Limit: 3},
			"a=v b=v c=v d=<hash> e=v ": {WithTypes: true},
			"a=v b=v c=v wrong type":    {Loose: true},
			"wrong type":                {}, // the records before it are not known to be of one state
			"a= b= c= d=<hash> e= ":     {KeysOnly: true},
		} {
			got := ""
			for record, err := range c.Scan(t.Context(), r) {
				switch {
				case errors.Is(err, client.ErrWrongType):
					got += "wrong type"
				case err != nil:
					t.Fatal(err)
				case record.Type != client.TypeString:
					got += fmt.Sprintf("%s=%s<%v> ", record.Key, record.Value, record.Type)
				default:
					got += fmt.Sprintf("%s=%s ", record.Key, record.Value)
				}
			}
			if got != want {
				t.Errorf("%+v: got %q, want %q", r, got, want)
			}
		}
		status, body := h.HTTP(t, "GET", "/v1/scan?with_types=false", "")
		if status != http.StatusBadRequest || !strings.Contains(body, `"wrong_type":true`) {
			t.Errorf("without types, the scan must fail at the collection: %d %s", status, body)
		}
	})
}

func TestGetsOfACollectionFailAloneOrShowItsType(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 8, router.Config{})
		c := h.Client(t, client.Options{})
		h.Put(t, "s", "v")
		livetest.MustLoad(t, c, "h", livetest.HashPiece(0, 1, true))
		both := [][]byte{[]byte("s"), []byte("h")}
		selected := h.Client(t, client.Options{PlainKeys: true})
		for _, options := range [][]client.ReadOption{nil, {client.OneMoment()}} {
			if got := c.BatchGet(t.Context(), both, options...); string(got[0].Record.Value) != "v" || !errors.Is(got[1].Err, client.ErrWrongType) {
				t.Errorf("got %+v", got)
			}
			if got := c.BatchGet(t.Context(), both, append(options, client.WithTypes())...); !got[1].Found || got[1].Record.Type != client.TypeHash {
				t.Errorf("with types: %+v", got)
			}
			if got := selected.BatchGet(t.Context(), both, options...); !errors.Is(got[1].Err, client.ErrWrongType) {
				t.Errorf("with a selection: %+v", got)
			}
			got, err := h.KV.BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: both, OneMoment: options != nil})
			if err != nil || !got.Answers[0].GetValue().GetFound() || !got.Answers[1].GetError().GetWrongType() {
				t.Errorf("by gRPC: %v, %v", got, err)
			}
		}
		for e, err := range c.Watch(t.Context(), client.Watch{Key: both[1], WithState: true}) {
			if e.Kind != client.EventReset && !errors.Is(err, client.ErrWrongType) {
				t.Fatalf("a watch without types goes on: %v", err)
			}
		}
		empty := client.Txn{If: []client.Comparison{client.Compare(both[0], client.IfPresent()), client.Compare(both[1], client.IfValue(nil))}}
		if got, err := c.Txn(t.Context(), empty); err != nil || got.Succeeded {
			t.Errorf("a collection equals the empty string: %+v, %v", got, err)
		}
	})
}
