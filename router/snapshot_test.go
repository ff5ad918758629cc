package router_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func takeSnapshot(t *testing.T, c *client.Client, prefix string) *client.Snapshot {
	t.Helper()
	s, err := c.Snapshot(t.Context(), client.Range{Prefix: []byte(prefix)})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// snapshotPairs returns "a=1 b=2", or the error.
func snapshotPairs(t *testing.T, s *client.Snapshot, r client.Range) string {
	var pairs []string
	for record, err := range s.Scan(t.Context(), r) {
		if err != nil {
			return err.Error()
		}
		pairs = append(pairs, fmt.Sprintf("%s=%s", record.Key, record.Value))
	}
	return strings.Join(pairs, " ")
}

func TestASnapshotServesOnlyItsRangeAsItWas(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, prefix := range []string{"{a}/", "a/"} {
			h := livetest.Open(t, 4, router.Config{})
			for _, key := range []string{prefix + "1", prefix + "2", prefix[:len(prefix)-1] + "0"} {
				h.Put(t, key, "old")
			}
			s := takeSnapshot(t, h.Client(t, client.Options{}), prefix)
			h.Put(t, prefix+"1", "new")
			h.Put(t, prefix+"3", "new")

			if got, want := snapshotPairs(t, s, client.Range{}), prefix+"1=old "+prefix+"2=old"; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			answers, err := s.GetMany(t.Context(), [][]byte{[]byte(prefix + "1"), []byte(prefix + "3")})
			if err != nil || string(answers[0].Record.Value) != "old" || answers[1].Found {
				t.Errorf("got %v: %v", answers, err)
			}
			outside := kvpb.PrefixEnd([]byte(prefix))
			_, _, getting := s.Get(t.Context(), outside)
			_, dumping := h.KV.Dump(t.Context(), &kvpb.DumpRequest{Key: outside, CutToken: s.Token()})
			for _, got := range []string{fmt.Sprint(getting), fmt.Sprint(dumping), snapshotPairs(t, s, client.Range{End: append(outside, 0)})} {
				if !strings.Contains(got, "outside the snapshot's range") {
					t.Errorf("a read outside got %q", got)
				}
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			_, err = h.KV.GetSnapshot(t.Context(), &kvpb.GetSnapshotRequest{Token: s.Token(), Keys: [][]byte{[]byte(prefix + "1")}})
			if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_CUT_LOST {
				t.Errorf("after the release: %v", err)
			}
		}
	})
}

func TestASnapshotBelongsToItsUserAndDatabase(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, tenant, admin := openTenants(t)
		own := h.Client(t, client.Options{Token: tenant, Database: 3})
		if _, err := h.KV.Put(withToken(t, admin), &kvpb.PutRequest{Key: []byte(ownKey), Value: []byte("1")}); err != nil {
			t.Fatal(err)
		}
		s := takeSnapshot(t, own, "")
		if _, err := h.KV.ReleaseSnapshot(withToken(t, admin), &kvpb.ReleaseSnapshotRequest{Token: s.Token()}); !strings.Contains(fmt.Sprint(err), "another user's") {
			t.Errorf("another user's release: %v", err)
		}
		scan := "token: " + protoText(s.Token())
		for database, want := range map[string]string{"3": `key:"k"`, "2": "anotherdatabase"} {
			if got := firstPlainResponse(selecting(withToken(t, tenant), "shop", database), t, h, "ScanSnapshot", scan); !strings.Contains(got, want) {
				t.Errorf("in database %s: %s", database, got)
			}
		}
	})
}

func TestASnapshotOfTheRootLeavesOutOtherNamespaces(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, _, admin := openTenants(t)
		for _, key := range []string{"a", ownKey, "~"} {
			if _, err := h.KV.Put(withToken(t, admin), &kvpb.PutRequest{Key: []byte(key), Value: []byte("1")}); err != nil {
				t.Fatal(err)
			}
		}
		var ranges atomic.Int32
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if n := len(r.GetCutStep().GetRanges()); n > 0 {
				ranges.Store(int32(n))
			}
			return nil, false
		})
		ctx := selecting(withToken(t, admin), "", "0")
		made, err := h.KV.CreateSnapshot(ctx, &kvpb.CreateSnapshotRequest{})
		if err != nil || int(ranges.Load()) != len(keyspace.Keyspace{}.Ranges()) {
			t.Fatalf("the stores got %d ranges: %v", ranges.Load(), err)
		}
		stream, err := h.KV.ScanSnapshot(ctx, &kvpb.ScanSnapshotRequest{Token: made.Token})
		var keys []string
		for err == nil {
			var m *kvpb.ScanResponse
			m, err = stream.Recv()
			for _, r := range m.GetRecords() {
				keys = append(keys, string(r.Key))
			}
		}
		if !errors.Is(err, io.EOF) || !slices.Equal(keys, []string{"a", "~"}) {
			t.Errorf("got %q: %v", keys, err)
		}
	})
}

func TestAWatchContinuesFromASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, prefix := range []string{"{a}/", "a/"} {
			h := livetest.Open(t, 4, router.Config{})
			h.Put(t, prefix+"1", "before")
			made, err := h.KV.CreateSnapshot(t.Context(), &kvpb.CreateSnapshotRequest{Prefix: []byte(prefix), WithWatch: true})
			if err != nil {
				t.Fatal(err)
			}
			h.Put(t, prefix+"1", "after")
			w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Prefix: []byte(prefix), ResumeToken: made.ResumeToken})
			w.Until(func() bool { return len(w.Changes) > 0 })
			if got := w.Changes[0]; string(got.Value) != "after" {
				t.Errorf("the first change is %v", got)
			}
		}
	})
}

func TestTheCredentialsOfANamespaceSufficeForASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, tenant, _ := openTenants(t)
		c := h.Client(t, client.Options{Token: tenant})
		if _, err := c.Put(t.Context(), []byte("k"), []byte("1")); err != nil {
			t.Fatal(err)
		}
		for key, c := range map[string]*client.Client{"k": c, "{__ns:shop__}0:k": h.Client(t, client.Options{Token: tenant, FullKeys: true})} {
			s := takeSnapshot(t, c, key)
			_, found, err := s.Get(t.Context(), []byte(key))
			if got := snapshotPairs(t, s, client.Range{}); got != key+"=1" || !found {
				t.Errorf("the scan has %q, and the get %v, %v", got, found, err)
			}
		}
	})
}

func TestAStoreThatDoesNotKnowAStepEndsASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 3, router.Config{})
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			unknown := r.GetCutStep().GetStep() > kvpb.CutStep_CUT_STEP_RELEASE
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "this store does not know the step")), unknown
		})
		for _, prefix := range []string{"{a}", "a"} {
			_, err := h.KV.CreateSnapshot(t.Context(), &kvpb.CreateSnapshotRequest{Prefix: []byte(prefix)})
			if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_UNIMPLEMENTED || !strings.Contains(err.Error(), "does not know the step") {
				t.Errorf("of %q: %v", prefix, err)
			}
		}
	})
}

// protoText quotes bytes for the text format of protobuf.
func protoText(b []byte) string {
	var text strings.Builder
	for _, c := range b {
		fmt.Fprintf(&text, `\x%02x`, c)
	}
	return `"` + text.String() + `"`
}
