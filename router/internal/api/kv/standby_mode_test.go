package kv

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAClusterIsWritableOnlyOnceAllShardsAre(t *testing.T) {
	closed, opened := &kvpb.Mode{Kind: kvpb.ModeKind_MODE_KIND_READ_ONLY, Epoch: 1}, &kvpb.Mode{Epoch: 2}
	var o modeObserver
	for _, step := range []struct {
		what  string
		modes []*kvpb.Mode
		all   bool
		want  string
	}{
		{"an interrupted stop of writes", []*kvpb.Mode{closed}, false, pdpb.ModeReadOnly},
		{"an interrupted return", []*kvpb.Mode{opened}, false, pdpb.ModeReadOnly},
		{"a reading of mixed shards", []*kvpb.Mode{opened, closed}, true, pdpb.ModeReadOnly},
		{"the complete return", []*kvpb.Mode{opened}, true, pdpb.ModeReadWrite},
		{"a late answer", []*kvpb.Mode{closed}, true, pdpb.ModeReadWrite},
	} {
		o.observe(step.modes, step.all)
		if got := o.newest.GetName(); got != step.want {
			t.Errorf("after %s the mode is %q, want %q", step.what, got, step.want)
		}
	}
}
