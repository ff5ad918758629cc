package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestTheStampOfAPageShowsEveryChangeOfItsRange(t *testing.T) {
	long := strings.Repeat("x", 200)
	comeAndGo := func(keys ...string) func(*txnRig) {
		return func(x *txnRig) {
			for _, key := range keys {
				x.must(putCall(key, "v"))
				x.must(deleteCall(key))
			}
		}
	}
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprint("z", i))
	}
	for _, c := range []struct {
		name, start string
		act         func(*txnRig)
		changed     bool
		records     uint32
	}{
		{"a key outside comes and goes", "a", comeAndGo("z"), false, 2},
		{"a key is written", "a", func(x *txnRig) { x.must(putCall("d", "new")) }, true, 2},
		{"a key is deleted", "a", func(x *txnRig) { x.must(deleteCall("d")) }, true, 1},
		{"a key comes and goes", "a", comeAndGo("aa", "z"), true, 2},
		{"many deletions follow that", "a", comeAndGo(append([]string{"aa"}, many...)...), true, 2},
		{"a long key comes and goes", "a" + long, comeAndGo("a" + long + "y"), true, 1},
		{"a key comes and expires", "a", func(x *txnRig) {
			put := putCall("aa", "v")
			put.GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 10}}
			x.must(put)
			x.nowMs += 20
			x.must(putCall("z", "v"))
		}, true, 2},
	} {
		for _, others := range [][]uint64{nil, {2, 3}} {
			t.Run(fmt.Sprint(c.name, others), func(t *testing.T) {
				waittest.InVirtualTime(t, func(t *testing.T) {
					x := newScanRig(t)
					stampOf := func(ask *kvpb.ScanPageRequest) *kvpb.PageStamp {
						ask.Start, ask.End, ask.WithStamps = []byte(c.start), []byte("e"), true
						page := x.must(mergedCall(ask, others...)).GetScanPage()
						if len(page.Stamps) != 1+len(others) || (len(page.Records) == 0) != ask.OnlyStamps {
							t.Fatalf("%v has the page %v", ask, page)
						}
						return page.Stamps[slices.IndexFunc(page.Stamps, func(s *kvpb.PageStamp) bool { return s.Shard == 1 })]
					}
					first := stampOf(&kvpb.ScanPageRequest{Unconfirmed: true})
					c.act(x)
					if second := stampOf(&kvpb.ScanPageRequest{OnlyStamps: true}); (second.Stamp > first.Version) != c.changed || second.Records != c.records {
						t.Errorf("first %v, then %v", first, second)
					}
				})
			})
		}
	}
}
