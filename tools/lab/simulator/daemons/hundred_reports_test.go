package daemons

import (
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestMostRoutersReportNothingOfIdleNamespaces(t *testing.T) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		f := newFleet(startCluster(t, NewSite(io.Discard), layout{stores: 1, shards: 1, routers: 5}), fleetSize{namespaces: 200})
		medianBytes := func() int64 {
			time.Sleep(30 * time.Second) // in virtual time, until the first counts are old
			var sent []int64
			for _, m := range f.routers {
				sent = append(sent, -m.packets.sentBytes.Load())
			}
			time.Sleep(calmTime) // in virtual time
			for i, m := range f.routers {
				sent[i] += m.packets.sentBytes.Load()
			}
			slices.Sort(sent)
			return sent[len(sent)/2]
		}
		before := medianBytes()
		f.createNamespaces()
		if after := medianBytes(); after > 2*before {
			t.Errorf("an idle router sends %d bytes without namespaces, and %d with them", before, after)
		}
		listed, err := f.pd.ListNamespaces(t.Context())
		f.must(err)
		for _, n := range listed.Namespaces {
			if !n.Usage.Counted || n.Usage.CountedMsAgo > 15_000 {
				t.Fatalf("the placement driver lacks a recent size: %v", n)
			}
		}
	})
}
