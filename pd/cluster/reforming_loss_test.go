package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// F5
func TestAFormationInheritsTheLastLoss(t *testing.T) {
	for at, want := range map[level.Level]uint32{level.Watch - 1: 0, level.Watch: 2} {
		v := &View{}
		v.SetLevel(at)
		sh := &shard{record: &metapb.Shard{Generation: 2, Formation: &metapb.Formation{Generation: 2, Loss: "a power failure"}}}
		base := sealReport{ReplicaReport: &pdpb.ReplicaReport{Applied: 5, Sealed: &pdpb.SealReport{}}}
		if f, why := v.formAt(sh, base, nil, nil, time.Now()); f.GetLossyGeneration() != want {
			t.Errorf("at level %d: %v, %s", at, f, why)
		}
	}
}
