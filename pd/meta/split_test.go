package meta

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestShardIDsAreAboveTheCounterAndTheFloor(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	formedShard(t, term)
	for _, step := range []struct{ floor, want ident.ShardID }{{0, 2}, {1, 4}, {20, 21}, {0, 23}} {
		if got, err := term.ReserveShards(t.Context(), 2, step.floor); got != step.want || err != nil {
			t.Errorf("above %v: got %v, want %v: %v", step.floor, got, step.want, err)
		}
	}
}

func TestAStepOfASplitIsWrittenWhollyOrNotAtAll(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	parent := formedShard(t, term)
	begin := func(first uint64) error {
		next := proto.CloneOf(parent.Shard)
		next.Split = &metapb.Split{
			Attempt: 1, State: metapb.SplitState_SPLIT_STATE_BUILDING, Children: []*metapb.SplitChild{{Shard: first}, {Shard: first + 1}},
		}
		var children []Resolved
		for _, c := range next.Split.Children {
			children = append(children, Resolved{Next: next.PlannedChild(c)})
		}
		_, err := term.Split(t.Context(), Resolved{parent, next}, children)
		return err
	}
	if err := begin(2); err != nil {
		t.Fatal(err)
	}
	if err := begin(4); !errors.Is(err, ErrConflict) {
		t.Errorf("began a split on a record that has changed: %v", err)
	}
	p, err := term.Read(t.Context())
	if err != nil || len(p.Shards) != 3 || !p.Shards[0].Split.HasChild(3) || p.Shards[2].Parent != 1 {
		t.Errorf("etcd holds %v: %v", p.Shards, err)
	}
}
