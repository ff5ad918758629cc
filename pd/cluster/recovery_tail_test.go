package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// logUpTo extends the tail of a sealed replica by entries of one term.
func logUpTo(r *pdpb.ReplicaReport, index, term uint64) *pdpb.ReplicaReport {
	r.Sealed.Tail = append(r.Sealed.Tail, &pdpb.LogPosition{Index: index, Term: term})
	return r
}

func (w *world) waitWithoutStore1() {
	for range 40 {
		w.pass(time.Second)
		w.report(2, false)
		w.report(3, false)
	}
}

func (w *world) forceWithoutStore1() *metapb.Formation {
	w.waitWithoutStore1()
	w.ApplyShard(w.Recovered(1, nil, w.now), w.now)
	return w.resolveOnce().GetFormation()
}

func TestAForcedRecoveryTakesTheBestLogToItsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		two, three *pdpb.ReplicaReport
		want       string
	}{
		"of the highest state":       {told(2, 5, 5), logUpTo(told(3, 7, 5), 9, 5), "9 of term 5 from store 3"},
		"of a lower state":           {logUpTo(told(2, 5, 5), 10, 5), logUpTo(told(3, 7, 5), 9, 5), "10 of term 5 from store 2"},
		"below the highest state":    {logUpTo(told(2, 5, 5), 6, 5), told(3, 7, 5), "7 of term 5 from store 3"},
		"shorter, with a later term": {logUpTo(logUpTo(told(2, 5, 5), 7, 5), 8, 6), logUpTo(told(3, 7, 5), 20, 5), "8 of term 6 from store 2"},
		"without an applied entry":   {logUpTo(logUpTo(told(2, 5, 5), 6, 5), 20, 6), told(3, 7, 5), "7 of term 5 from store 3"},
	} {
		f := sealedWorld(t, c.two, c.three).forceWithoutStore1()
		if got := fmt.Sprintf("%d of term %d from store %d", f.BaseIndex, f.BaseTerm, f.Source); got != c.want {
			t.Errorf("a tail %s: the base is %s, want %s", name, got, c.want)
		}
	}
}

func TestAShardIsSealedAgainIfItsTailCannotBeApplied(t *testing.T) {
	w := sealedWorld(t, told(2, 5, 5), logUpTo(told(3, 7, 5), 9, 5))
	w.forceWithoutStore1()
	w.waitWithoutStore1()
	w.wants(w.resolveOnce(), (*metapb.Shard)(nil))

	w.report(3, false, told(3, 8, 5))
	w.wants(w.resolveOnce().GetSeal().GetState(), metapb.SealState_SEAL_STATE_SEALING)
}
