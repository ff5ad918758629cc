package optimistic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/command"
)

// longestRun is just within the time limit of a script.
const longestRun = 4990 * time.Millisecond

// put writes a key as the dispatcher of any router does. The write is in flight for a while after it has passed the claims.
func (s *starvation) put(key string) {
	for _, ended := range s.Claims().OnKey([]byte(key)) {
		<-ended
	}
	time.Sleep(73 * time.Millisecond) // on the fake clock
	s.data.Put(key, "7")
}

// keepWriting starts some writers of the first so many keys of jobKey, which go on until the test ends.
func (s *starvation) keepWriting(keys int) {
	var writers sync.WaitGroup
	s.t.Cleanup(writers.Wait)
	for seed := range uint64(8) {
		writers.Go(func() {
			for random := rand.New(rand.NewPCG(seed, 1)); s.t.Context().Err() == nil; {
				s.put(jobKey(random.IntN(keys)))
			}
		})
	}
}

// walk submits a job that takes the given time to read so many undeclared keys, and then counts its commit in the key
// with the user's name, and in one of all users. Each user has a queue of its own, as if it used another router.
func (s *starvation) walk(user string, keys int, takes time.Duration) <-chan error {
	done := make(chan error, 1)
	s.Submit(&Job{
		Context: s.t.Context(), User: user, Keys: [][]byte{[]byte(shop + user)},
		Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
		Run: func(ctx context.Context, tx *Tx) error {
			for n := range keys {
				if _, err := tx.Do(getRequest([]byte(jobKey(n)))); err != nil {
					return err
				}
				select {
				case <-ctx.Done():
					return context.Cause(ctx)
				case <-time.After(takes / time.Duration(keys)):
				}
			}
			return writes(command.Increment, shop+user+" "+shop+"all")(tx)
		},
	})
	return done
}

func (s *starvation) wantOneCommit(user string, done <-chan error) {
	s.t.Helper()
	if err := <-done; err != nil || string(s.data.Get(shop+user).Value) != "1" {
		s.t.Errorf("the job of %s has counted to %q: %v", user, s.data.Get(shop+user).Value, err)
	}
}

func TestAJobWithinItsTimeLimitCommitsBesideWriters(t *testing.T) {
	for name, job := range map[string]struct {
		keys, wideAfterKeys int
		takes               time.Duration
	}{
		"one key":             {1, MaxKeys, longestRun},
		"few keys":            {5, MaxKeys, longestRun},
		"many keys":           {200, MaxKeys, longestRun},
		"many keys, quickly":  {200, MaxKeys, time.Second},
		"wide from the start": {200, 1, 6 * longestRun},
		"wide after 5 s":      {210, 30, 7 * longestRun},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				s := newStarvation(t, 0)
				s.config.WideAfterKeys = job.wideAfterKeys
				s.keepWriting(job.keys)
				s.wantOneCommit("ann", s.walk("ann", job.keys, job.takes))
			})
		})
	}
}

func TestLongJobsOfSeveralRoutersTakeTurns(t *testing.T) {
	for _, apart := range []time.Duration{0, time.Second, 3 * time.Second} {
		t.Run(fmt.Sprint(apart), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				s := newStarvation(t, 0)
				s.keepWriting(1)
				for _, user := range []string{"ann", "bob", "eve"} {
					defer s.wantOneCommit(user, s.walk(user, 1, longestRun))
					time.Sleep(apart) // on the fake clock
				}
			})
		})
	}
}

func TestACommitOutlastsTheTurnsOfTwoLongJobs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, hot := newStarvation(t, 0), []Fingerprint{fingerprint([]byte(shop + "hot"))}
		s.Claims().Accept(Claim{Hashes: hashes("a"), Keys: hot, ID: "second", For: 2 * longestRun})
		time.AfterFunc(time.Millisecond, func() { // The announcements arrive out of order.
			s.Claims().Accept(Claim{Hashes: hashes("a"), Keys: hot, ID: "first", For: longestRun})
		})
		s.wantOneCommit("hot", s.submit("ann", "third", "hot", writes(command.Increment, shop+"hot")))
	})
}

func TestAJobDoesNotRunOutOfTimeBehindTheConflictsOfAnother(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStarvation(t, 0)
		s.keepWriting(1)
		defer s.wantOneCommit("ann", s.walk("ann", 1, longestRun))
		time.Sleep(time.Millisecond) // on the fake clock
		s.wantOneCommit("next", s.submit("ann", "other", "next", writes(command.Increment, shop+"next")))
	})
}

// Each run reads a new key, which changes at once, so no claim can help.
func TestAJobThatCannotCommitIsAnsweredInBoundedTime(t *testing.T) {
	for takes, bound := range map[time.Duration]time.Duration{hotRunTime: 6 * time.Second, longestRun: 30 * time.Second} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s, began := newStarvation(t, 0), time.Now()
			err := s.besideWriter(func(tx *Tx) error {
				key := jobKey(int(s.runs.Add(1)))
				defer s.data.Put(key, "7")
				return sends(getRequest([]byte(key)))(tx)
			}, takes, func() { time.Sleep(hotRunTime) }) // on the fake clock
			if took := time.Since(began); !hadNoEffect(err) || took > bound {
				t.Errorf("a job of %v has ended after %v: %v", takes, took, err)
			}
		})
	}
}
