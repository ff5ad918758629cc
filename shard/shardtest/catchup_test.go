package shardtest

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard"
)

// returnScene has a follower, member 3, that has just returned after missing 200 entries of 1 KB. The shared
// rate of the budget is about six of them per tick.
type returnScene struct {
	scene
	budget *shard.CatchUpBudget
}

func newReturnScene(t *testing.T) *returnScene {
	s := &returnScene{budget: shard.NewCatchUpBudget(1 << 10)}
	var err error
	if s.group, err = NewGroup(3, shard.Config{CatchUpBudget: s.budget}); err != nil {
		t.Fatal(err)
	}
	s.play([]string{"elect 1", "partition 1 2 | 3"})
	s.put(200)
	s.play([]string{"tick 2", "heal"})
	s.budget.NoteClients()
	return s
}

func (s *returnScene) put(count int) {
	for range count {
		s.play([]string{"put k=" + strings.Repeat("v", 1000) + " via 1"})
	}
}

func (s *returnScene) lag() uint64 {
	return s.group.members[0].kept.Last().Index - s.group.members[2].kept.Last().Index
}

func TestAFollowerCatchesUpGraduallyButUnderAnyLoad(t *testing.T) {
	for name, goOn := range map[string]func(*returnScene){
		"other shards have clients": func(s *returnScene) { s.play([]string{"tick 40"}) },
		"writes far exceed the shared rate": func(s *returnScene) {
			for range 10 {
				s.put(30)
				s.play([]string{"tick 1"})
			}
		},
		"a write needs the follower": func(s *returnScene) {
			s.play([]string{"crash 2"})
			s.put(1)
			s.play([]string{"tick 4"})
		},
		"the clients have gone": func(s *returnScene) {
			s.budget.Tick()
			s.budget.Tick()
			s.play([]string{"tick 2"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newReturnScene(t)
			s.play([]string{"tick 6"})
			if lag := s.lag(); lag < 150 || lag >= 200 {
				t.Fatalf("after 6 ticks it lacks %d of 200 entries", lag)
			}
			goOn(s)
			if lag := s.lag(); lag > 0 {
				t.Errorf("it still lacks %d entries", lag)
			}
		})
	}
}
