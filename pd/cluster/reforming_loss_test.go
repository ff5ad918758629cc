package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// F5
func TestAFormationInheritsTheLastLoss(t *testing.T) {
	sh := &shard{record: &metapb.Shard{Generation: 2, Formation: &metapb.Formation{Generation: 2, Loss: "a power failure"}}}
	base := sealReport{ReplicaReport: &pdpb.ReplicaReport{Applied: 5, Sealed: &pdpb.SealReport{}}}
	if f, why := new(View).formAt(sh, base, nil, nil, time.Now()); f.GetLossyGeneration() != 2 {
		t.Errorf("got %v, %s", f, why)
	}
}
