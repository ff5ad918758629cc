package rpc_test

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestScansAndBatchesReturnOnlyWholeSmallCollections(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		c := h.Client(t, client.Options{})
		livetest.MustLoad(t, c, "half", livetest.HashPiece(0, 2, false))
		livetest.MustLoad(t, c, "large", livetest.HashPiece(0, 1000, true))
		livetest.MustLoad(t, c, "small", livetest.HashPiece(0, 20, true), client.TTL(time.Hour))
		if _, err := c.Put(t.Context(), []byte("text"), []byte("v")); err != nil {
			t.Fatal(err)
		}
		_, small := dumpFields(t, c, "small", client.Source{})
		expect := func(call string, r client.Record, text string) {
			t.Helper()
			piece, value := map[string]*client.Piece{"small": &small[0]}[string(r.Key)], map[string]string{"text": text}[string(r.Key)]
			if !reflect.DeepEqual(r.Piece, piece) || string(r.Value) != value || r.Version == 0 {
				t.Errorf("%s of %s: value %q, version %d, piece %+v", call, r.Key, r.Value, r.Version, r.Piece)
			}
		}
		var keys [][]byte
		for r, err := range c.Scan(t.Context(), client.Range{WithPieces: true}) {
			if err != nil {
				t.Fatal(err)
			}
			expect("scan", r, "v")
			keys = append(keys, r.Key)
		}
		answers, err := c.BatchDump(t.Context(), append(keys, []byte("absent")))
		if err != nil || len(answers) != 5 || answers[4].Found {
			t.Fatalf("%+v, %v", answers, err)
		}
		for _, a := range answers[:4] {
			expect("batch", a.Record, "")
		}

		// The Go client would hide a head, or a field that is for routers.
		raw, err := kvpb.NewKVClient(h.Conn).BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: keys[:2], WithPieces: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range raw.Answers {
			if got := a.GetValue(); len(got.GetValue()) > 0 || got.Length != 0 || got.NowMs != 0 || got.Level != 0 {
				t.Errorf("a collection without a piece is %v", got)
			}
		}
	})
}

func TestEachLoadOfABatchHasItsOwnOutcome(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := livetest.Open(t, 4, router.Config{}).Client(t, client.Options{})
		livetest.MustLoad(t, c, "kept", livetest.HashPiece(0, 1, true))
		options := []client.WriteOption{client.IfAbsent(), client.TTL(time.Hour)}
		got, err := c.BatchLoad(t.Context(),
			client.LoadOp{Key: []byte("new"), Piece: livetest.HashPiece(0, 2, true), Options: options},
			client.LoadOp{Key: []byte("kept"), Piece: livetest.HashPiece(0, 2, true), Options: options},
			client.LoadOp{Key: []byte("gap"), Piece: livetest.HashPiece(1, 2, true)},
		)
		if !errors.Is(err, client.ErrPartial) || !got[0].Applied || got[1].Applied || got[1].Err != nil || !errors.Is(got[2].Err, client.ErrRefused) {
			t.Fatalf("%+v, %v", got, err)
		}
		for key, fields := range map[string]int{"new": 2, "kept": 1} {
			if has, pieces := dumpFields(t, c, key, client.Source{}); len(has) != fields || pieces[0].Expiry.IsZero() != (key == "kept") {
				t.Errorf("%s holds %+v", key, pieces)
			}
		}

		if _, err := c.Put(t.Context(), []byte("{a}text"), make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
		for _, neighbour := range []string{"kept", "{a}text"} {
			key := "{a}beside " + neighbour
			got, err = c.BatchLoad(t.Context(),
				client.LoadOp{Key: []byte(neighbour), Piece: livetest.HashPiece(0, 2, true), Options: options[:1]},
				client.LoadOp{Key: []byte(key), Piece: livetest.HashPiece(0, 2, true)},
			)
			if _, pieces := dumpFields(t, c, key, client.Source{}); err != nil || got[0].Applied || got[0].Err != nil || len(pieces) != 1 ||
				got[1].Version != pieces[0].Version {
				t.Errorf("%s: %+v, %v", key, got, err)
			}
		}

		valid := client.LoadOp{Key: []byte("first"), Piece: livetest.HashPiece(0, 1, true)}
		for name, loads := range map[string][]client.LoadOp{"none": nil, "no key": {valid, {Piece: valid.Piece}}, "no piece": {valid, {Key: valid.Key}}} {
			if _, err := c.BatchLoad(t.Context(), loads...); !errors.Is(err, client.ErrRefused) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if has, _ := dumpFields(t, c, "first", client.Source{}); len(has) > 0 {
			t.Error("a refused batch has written a key")
		}
	})
}
