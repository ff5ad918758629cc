package router

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheShardsLevelFallsOnlyBelowThatOfBitmaps(t *testing.T) {
	for had, want := range map[level.Level]level.Level{level.Bitmaps - 1: level.First, level.Bitmaps: level.Bitmaps} {
		next := &pdpb.AccessPolicy{ShardsLevel: uint32(level.First)}
		keepLevel(next, access.Compile(&pdpb.AccessPolicy{ShardsLevel: uint32(had)}))
		if got := level.Of(next.ShardsLevel); got != want {
			t.Errorf("after level %d the router takes level %d, want %d", had, got, want)
		}
	}
}
