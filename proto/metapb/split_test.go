package metapb

import "testing"

// S21: a watch's position from before a loss must stay invalid in the children.
func TestAChildInheritsTheNewestLoss(t *testing.T) {
	for want, f := range map[uint32]*Formation{
		0: {Generation: 4},
		2: {Generation: 4, LossyGeneration: 2},
		4: {Generation: 4, LossyGeneration: 2, Loss: "the power failed"},
	} {
		parent := &Shard{Id: 1, Generation: 4, Formation: f}
		if got := parent.BegunChild(&SplitChild{Shard: 2}, 9, 1).Formation; got.NewestLoss() != want || got.Loss != "" {
			t.Errorf("the parent has %v, and the child %v", f, got)
		}
	}
}
