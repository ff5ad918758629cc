package cli_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestOKToStopFollowsThePlacementDriver(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const yes, no = "it can be stopped now, and every shard stays available", "it must not be stopped now: shard 2 has no leader"
		for _, c := range []struct {
			args    string
			remarks []string
			code    int
			want    string
		}{
			{"1", []string{yes}, 0, "store 1 can be stopped now"},
			{"1", []string{no, yes}, 6, "shard 2 has no leader"},
			{"1 --wait 1h", []string{no, yes}, 0, "waiting: store 1: " + no},
			{"1 --wait 1ms", []string{no}, 6, no},
			{"127.0.0.1:7630", []string{no}, 6, "store 4: "},
			{"127.0.0.1:7650 --wait 1h", []string{yes}, 2, "no store has the address"},
			{"first", []string{yes}, 2, "is no store id"},
			{"1 --wait=-1s", []string{yes}, 2, "positive duration"},
			{"1 --wait 1h", nil, 1, "did not say"},
		} {
			pd := twoShards()
			pd.stores = append(pd.stores, &pdpb.StoreStatus{Store: &metapb.Store{Id: 4, Addr: "127.0.0.1:7630"}})
			pd.placement.stopRemarks = c.remarks
			got := pd.start(t).run(strings.Fields("store ok-to-stop " + c.args)...)
			if got.code != c.code || !strings.Contains(got.out+got.err, c.want) {
				t.Errorf("%s: exit code %d and %q, want %d and %q", c.args, got.code, got.out+got.err, c.code, c.want)
			}
		}
	})
}
