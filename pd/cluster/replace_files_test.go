package cluster

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// filesWorld has the files of replaced store 4 on the disk of store 3. Store 4 last ran as boot 2, which
// found boot 1 at sequence number 50.
type filesWorld struct {
	*world
	req *pdpb.CheckRebuiltRequest
}

func bootMark(boot, nonce, sequence uint64) *metapb.BootMark {
	return &metapb.BootMark{Boot: boot, Nonce: nonce, Sequence: sequence}
}

func newFilesWorld(t *testing.T) filesWorld {
	w := newWorld(t)
	w.form()
	w.register(4, 1)
	w.removeStore(4, true)
	for _, record := range []*metapb.Store{w.stores[1].record, w.stores[4].record} {
		record.Boot, record.Nonce, record.Ancestors = 2, 2, []*metapb.BootMark{bootMark(1, 1, 50)}
	}
	return filesWorld{w, &pdpb.CheckRebuiltRequest{Store: 4, Holder: 3, Summary: &metapb.DirectorySummary{
		Boots:       []*metapb.BootMark{bootMark(1, 1, 50), bootMark(2, 2, lineage.UnknownSequence)},
		Witnessed:   map[uint64]*metapb.BootMark{1: bootMark(1, 1, 50)},
		Generations: map[uint64]uint32{1: 1},
	}}}
}

func (s filesWorld) hasBoots(boots ...*metapb.BootMark) { s.req.Summary.Boots = boots }

func (s filesWorld) recovered(shard int, f *metapb.Formation) {
	record := s.sortedShards()[shard-1].record
	record.Generation, record.Formation = f.Generation, f
	for store := 1; store <= 3; store++ {
		r := running(shard, store, shard, 9)
		r.Epoch.Generation = f.Generation
		s.report(store, false, r)
	}
}

// rebuilding lets store 3, whose disk has 1,000 bytes, wait for a shard of 400.
func (s filesWorld) rebuilding(freeBytes uint64) {
	leader := running(1, 1, 1, 1)
	leader.Bytes = 400
	s.report(1, false, leader)
	s.report(3, true, running(2, 3, 2, 1))
	s.stores[3].stats = &pdpb.StoreStats{CapacityBytes: 1000, AvailableBytes: freeBytes}
}

func TestTheFilesOfAReplacedStoreAreDeletedOnlyIfTheyAreCovered(t *testing.T) {
	const rebuilt, forRoom, waits, diverged = "delete: all replicas", "delete: the rebuild needs", "delete: ; keep: .", "keep: it is not known to be an earlier"
	for name, c := range map[string]struct {
		change func(s filesWorld)
		want   string
	}{
		"the current directory":      {func(filesWorld) {}, rebuilt},
		"with an unregistered boot":  {func(s filesWorld) { s.hasBoots(bootMark(2, 2, 60), bootMark(3, 3, 70)) }, rebuilt},
		"an old copy":                {func(s filesWorld) { s.hasBoots(bootMark(1, 1, 50)) }, rebuilt},
		"the original of a snapshot": {func(s filesWorld) { s.hasBoots(bootMark(1, 1, 51)) }, diverged},
		"the original, restarted":    {func(s filesWorld) { s.hasBoots(bootMark(1, 1, 50), bootMark(2, 7, 60)) }, diverged},
		"a copy from before a loss of synced data": {func(s filesWorld) {
			s.hasBoots(bootMark(1, 1, 40))
			s.stores[4].record.Ancestors = lineage.WithoutSequences(s.stores[4].record.Ancestors)
		}, diverged},
		"an old copy with a log on disk": {func(s filesWorld) {
			s.hasBoots(bootMark(1, 1, 50))
			s.req.Summary.ReliesOnLog = true
		}, "keep: it is an old copy whose Raft log"},
		"a peer has gone back": {func(s filesWorld) { s.req.Summary.Witnessed[1].Sequence++ }, "keep: it has seen a state of store 1"},
		"no summary":           {func(s filesWorld) { s.req.Summary = nil }, "keep: it has no readable summary"},
		"not replaced":         {func(s filesWorld) { s.removeStore(4, false) }, "keep: it belongs to store 4"},
		"kept copies inside":   {func(s filesWorld) { s.req.Summary.HasKeptCopies = true }, "keep: it contains copies"},
		"an unknown shard":     {func(s filesWorld) { s.req.Summary.Generations[9] = 1 }, "keep: it has a replica of shard 9"},
		"a later generation":   {func(s filesWorld) { s.req.Summary.Generations[1] = 2 }, "keep: it has writes"},
		"a lossless recovery":  {func(s filesWorld) { s.recovered(1, &metapb.Formation{Generation: 2}) }, rebuilt},
		"a forced recovery":    {func(s filesWorld) { s.recovered(1, &metapb.Formation{Generation: 2, Loss: "forced"}) }, "keep: it has writes"},
		"a loss elsewhere":     {func(s filesWorld) { s.recovered(2, &metapb.Formation{Generation: 2, Loss: "forced"}) }, rebuilt},
		"an earlier loss in a child": {func(s filesWorld) {
			s.recovered(2, &metapb.Formation{Generation: 4, LossyGeneration: 3})
			s.shards[2].record.Parent = 1
		}, "keep: it has writes"},
		"a rebuild with room":    {func(s filesWorld) { s.rebuilding(560) }, waits},
		"a rebuild without room": {func(s filesWorld) { s.rebuilding(540) }, forRoom},
		"a large reserve":        {func(s filesWorld) { s.rebuilding(560); s.req.ReserveBytes = 200 }, forRoom},
		"no room, and diverged":  {func(s filesWorld) { s.rebuilding(540); s.hasBoots(bootMark(1, 1, 51)) }, diverged},
		"no room, and a damaged peer": {func(s filesWorld) {
			s.rebuilding(540)
			s.stores[2].replicas[1].Suspended = "damaged"
		}, waits},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFilesWorld(t)
			c.change(s)
			remove, keep := s.View.Replacements().JudgeFiles(s.req, 0.85, s.now)
			if got := "delete: " + remove + "; keep: " + keep + "."; !strings.Contains(got, c.want) {
				t.Errorf("%s; want %s", got, c.want)
			}
		})
	}
}
