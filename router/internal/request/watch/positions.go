package watch

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// surveys lets the watches that start together share one survey: a reading of the positions "now" of one shard, or of
// all (F31).
//
// A caller joins only a survey that has not begun. One that has begun may have read a position before a write that was
// acknowledged before the caller arrived. A survey begins when its predecessor has ended, or has run for maxSurveyWait.
type surveys struct {
	mu sync.Mutex
	// newest has the latest survey of each subject, until it ends or has run for maxSurveyWait.
	newest map[subject]*survey
}

// subject is what a survey asks. Surveys of different subjects do not wait for each other, so a shard that is down
// delays only the watches that need it.
type subject struct {
	hashes     partition.Range
	keepValues bool
}

type survey struct {
	cancel context.CancelFunc
	// passed is closed when the next survey may begin, and done when the results are set.
	passed, done chan struct{}

	// Guarded by surveys.mu.
	begun   bool
	callers int

	marks []mark // shared by all callers, and so immutable
	err   error
}

// The method "now" asks the shards of a range of hashes for the position of their latest change, which makes them
// record the later ones. The range has one hash, or all. The caller must not change the result.
func (h *Hub) now(ctx context.Context, hashes partition.Range, keepValues bool) ([]mark, error) {
	of := subject{hashes, keepValues}
	if hashes != partition.Whole {
		table, d := h.config.Calls.Dispatcher.Routes()
		if d != nil {
			return nil, kvpb.Error(d)
		}
		of.hashes = table.FindHash(hashes.First).Range
	}
	s := h.joinSurvey(of)
	defer h.surveys.leave(s)
	select {
	case <-s.done:
	case <-ctx.Done():
		return nil, kvpb.Error(canceled())
	}
	if s.err != nil || hashes == partition.Whole {
		return s.marks, s.err
	}
	return []mark{{hashes, markOf(s.marks, hashes.First).position}}, nil
}

func (h *Hub) joinSurvey(of subject) *survey {
	x := &h.surveys
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.newest[of]
	if s == nil || s.begun {
		previous := s
		ctx, cancel := context.WithCancel(h.trusted)
		s = &survey{cancel: cancel, passed: make(chan struct{}), done: make(chan struct{})}
		x.newest[of] = s
		go h.runSurvey(ctx, of, s, previous)
	}
	s.callers++
	return s
}

// leave cancels a survey that has begun once it has no caller left.
func (x *surveys) leave(s *survey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s.callers--
	if s.callers == 0 && s.begun {
		s.cancel()
	}
}

func (h *Hub) runSurvey(ctx context.Context, of subject, s, previous *survey) {
	x := &h.surveys
	if previous != nil {
		<-previous.passed
	}
	x.mu.Lock()
	s.begun = true
	if s.callers == 0 {
		s.cancel()
	}
	x.mu.Unlock()

	pass := sync.OnceFunc(func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.newest[of] == s {
			delete(x.newest, of)
		}
		close(s.passed)
	})
	late := time.AfterFunc(maxSurveyWait, pass)
	s.marks, s.err = h.readPositions(ctx, of)
	late.Stop()
	pass()
	close(s.done)
}

func (h *Hub) readPositions(ctx context.Context, of subject) (marks []mark, err error) {
	for retries := 0; ; retries++ {
		shards, d := h.shards(of.hashes)
		if d != nil {
			return nil, kvpb.Error(d)
		}
		marks = make([]mark, len(shards))
		reads, ctx := errgroup.WithContext(ctx)
		reads.SetLimit(maxPositionReads)
		for i := range marks {
			marks[i].hashes = intersection(shards[i], of.hashes)
			reads.Go(func() error {
				got, d := h.fetch(ctx, marks[i].hashes, &kvpb.FeedPageRequest{KeepValues: of.keepValues})
				if d != nil {
					return kvpb.Error(d)
				}
				marks[i].position = positionOf(got.Reached)
				return nil
			})
		}
		err = reads.Wait()
		if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_EPOCH_STALE || retries == maxSplitRetries {
			return marks, err
		}
	}
}
