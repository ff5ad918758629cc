package optimistic

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// starvation is a namespace of one shard, in which a write that ignores claims defeats each run on the key "hot".
type starvation struct {
	*cluster
	runs    atomic.Int64 // on that key
	defeats int64        // is how many of them are defeated
}

const hotRunTime = 50 * time.Millisecond

func newStarvation(t *testing.T, defeats int64) *starvation {
	s := &starvation{cluster: newCluster(t), defeats: defeats}
	s.config.RetryTime = 5 * time.Second
	s.config.Announce = s.Claims().Accept
	return s
}

func (s *starvation) incrementHot(tx *Tx) error {
	err := writes(command.Increment, shop+"hot")(tx)
	time.Sleep(hotRunTime) // on the fake clock
	if s.runs.Add(1) <= s.defeats {
		s.data.Put(shop+"hot", "7")
	}
	return err
}

func (s *starvation) submit(user, client, key string, run func(*Tx) error) <-chan error {
	done := make(chan error, 1)
	s.Submit(&Job{
		Context: s.t.Context(), User: user, Client: client, Keys: [][]byte{[]byte(shop + key)},
		Run:       func(_ context.Context, tx *Tx) error { return run(tx) },
		Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
	})
	return done
}

// Another user has a queue of its own, and so meets only the claim, as the users of another router do.
func TestOtherClientsPassBetweenTheAttemptsOfAStarvingJob(t *testing.T) {
	for _, user := range []string{"ann", "bob"} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s, began := newStarvation(t, 1<<30), time.Now()
			starving, passed := s.submit("ann", "starving", "hot", s.incrementHot), 0
			for len(starving) == 0 {
				time.Sleep(hotRunTime / 5) // on the fake clock
				before := s.runs.Load()
				if err := <-s.submit(user, "other", "cold", writes(command.Increment, shop+"cold")); err != nil {
					t.Fatal(err)
				}
				if waited := s.runs.Load() - before; waited > backOffAfter {
					t.Fatalf("a job of %s has waited for %d attempts", user, waited)
				}
				passed++
			}
			err, took := <-starving, time.Since(began)
			if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_BUSY || took < s.config.RetryTime || took > s.config.RetryTime+time.Second {
				t.Errorf("the starving job has ended after %v: %v", took, err)
			}
			if runs := int(s.runs.Load()); passed < 2*runs {
				t.Errorf("only %d jobs of %s have passed %d attempts", passed, user, runs)
			}
		})
	}
}

func TestAJobPassesSeveralStarvingClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStarvation(t, 1<<30)
		var starving []<-chan error
		for _, client := range []string{"first", "second", "third"} {
			starving = append(starving, s.submit("ann", client, "hot", s.incrementHot))
		}
		for range 3 {
			before := s.runs.Load()
			if err := <-s.submit("ann", "other", "cold", writes(command.Increment, shop+"cold")); err != nil {
				t.Fatal(err)
			}
			if waited := int(s.runs.Load() - before); waited > (len(starving)+1)*backOffAfter {
				t.Errorf("the job has waited for %d attempts", waited)
			}
		}
		for _, done := range starving {
			<-done
		}
	})
}

func TestOnlyTheContestedJobOfARoundAndItsPipelineWait(t *testing.T) {
	const defeats = 3 * backOffAfter
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStarvation(t, defeats)
		var mu sync.Mutex
		var order []string // of the last runs
		start := func(name string, run func(*Tx) error) <-chan error {
			return s.submit("", name[:3], "cold", func(tx *Tx) error {
				mu.Lock()
				order = append(slices.DeleteFunc(order, func(n string) bool { return n == name }), name)
				mu.Unlock()
				return run(tx)
			})
		}
		cold := writes(command.Increment, shop+"cold")
		s.hold(shop + "cold")
		passing := []<-chan error{start("ann0", cold), start("bob0", cold)}
		waiting := []<-chan error{start("ann1", s.incrementHot), start("ann2", cold)}
		for _, done := range append(passing, start("bob1", cold)) {
			if err := <-done; err != nil || s.runs.Load() != backOffAfter {
				t.Errorf("a job has ended after %d attempts of the contested one: %v", s.runs.Load(), err)
			}
		}
		for _, done := range append(waiting, start("ann3", cold)) {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		hot, others := string(s.data.Get(shop+"hot").Value), string(s.data.Get(shop+"cold").Value)
		if got := strings.Join(order, " "); got != "ann0 bob0 bob1 ann1 ann2 ann3" || hot != "8" || others != "5" {
			t.Errorf("safety violation: the order is %s, and the counters are %s and %s", got, hot, others)
		}
		if len(s.parked)+len(s.assigned.byUser) > 0 {
			t.Errorf("%v and %v remain", s.parked, s.assigned.byUser)
		}
	})
}
