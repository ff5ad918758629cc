package pd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/meta"
)

// lead enters the drivers' leader election, and acts as the leader once it has won. Whenever it loses the leadership,
// it starts over, until ctx ends. It fails if it meets a running cluster below the floor.
func (s *Server) lead(ctx context.Context) error {
	if !s.waitForMember(ctx) {
		return nil
	}
	return s.retryLoop(ctx, "leadership", func(ctx context.Context) error {
		err := s.leadOnce(ctx)
		if err != nil && !errors.Is(err, meta.ErrDeposed) {
			s.campaignErr.Store(&err)
		}
		return err
	})
}

func (s *Server) candidate() meta.Candidate {
	return meta.Candidate{
		Name: s.config.Name, Addr: s.Addr(), Newest: level.Newest, Oldest: level.Oldest, KnowsStorageQuotas: true, Flags: s.config.creationFlags(),
	}
}

// leadOnce campaigns, leads for one term, and returns when that term is over.
func (s *Server) leadOnce(ctx context.Context) error {
	metaTerm, err := meta.Campaign(ctx, s.etcd, s.candidate(), s.config.LeaseTTL)
	if err != nil {
		return err
	}
	defer metaTerm.Resign()
	ctx, end := context.WithCancelCause(ctx)
	defer end(meta.ErrDeposed)
	go func() {
		select {
		case <-metaTerm.Done():
			end(meta.ErrDeposed)
		case <-ctx.Done():
		}
	}()

	defer s.floor.Store(nil)
	t, err := openTerm(ctx, end, s, metaTerm)
	if err != nil {
		return err
	}
	c := &coordinator{term: t, placing: newPlacing()}
	for _, load := range []func(context.Context) error{c.loadRecords, c.loadStopGrant, c.loadRoster, c.loadSynced} {
		if err := load(ctx); err != nil {
			return err
		}
	}
	// Start serving calls as the leader only now, after the cluster's state has been loaded from etcd.
	s.term.Store(t)
	s.floor.Store(nil)
	s.campaignErr.Store(nil)
	defer s.term.Store(nil)
	t.updateDrivers(s)
	s.metrics.terms.Inc()
	t.log.Info("leads the cluster", "cluster", t.cluster.ID)
	go s.recordEvents(t)
	err = c.run(ctx)
	t.log.Info("lost leadership", "cause", err)
	return err
}

// follow keeps s.election, this server's view of the drivers' election, up to date until ctx ends.
func (s *Server) follow(ctx context.Context) error {
	if !s.waitForMember(ctx) {
		return nil
	}
	return s.retryLoop(ctx, "election", func(ctx context.Context) error {
		return meta.Follow(ctx, s.etcd, s.publish)
	})
}

func (s *Server) publish(e meta.Election) {
	if old := s.election.Swap(&e); old == nil || old.Leader.Addr != e.Leader.Addr {
		s.log.Info("election", "leader", e.Leader.Name, "addr", e.Leader.Addr)
	}
	s.forward.setLeader(e.Leader.Addr)
	if t := s.term.Load(); t != nil {
		if e.Ended(t.metaTerm.Revision()) {
			t.end(meta.ErrDeposed)
		}
		t.updateDrivers(s)
	}
}

// waitForMember waits until the embedded etcd, if there is one, serves. It returns false if ctx ends first.
func (s *Server) waitForMember(ctx context.Context) bool {
	if s.member.Load() == nil {
		return true
	}
	select {
	case <-s.member.Load().Ready():
		return true
	case <-ctx.Done():
		return false
	}
}

// retryLoop runs a function again and again. It backs off while the function keeps failing quickly, and logs each new
// cause of failure. Only level.ErrBelowFloor is final.
func (s *Server) retryLoop(ctx context.Context, what string, do func(context.Context) error) error {
	pause := &backoff.ExponentialBackOff{
		InitialInterval:     50 * time.Millisecond,
		RandomizationFactor: 0.5,
		Multiplier:          2,
		MaxInterval:         2 * time.Second,
	}
	var logged string
	for ctx.Err() == nil {
		began := time.Now()
		err := do(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, level.ErrBelowFloor) {
			return err
		}
		if cause := fmt.Sprint(err); cause != logged {
			logged = cause
			s.log.Warn(what+" interrupted, trying again", "cause", err)
		}
		if errors.Is(err, meta.ErrDeposed) || time.Since(began) > pause.MaxInterval {
			pause.Reset()
		}
		select {
		case <-time.After(pause.NextBackOff()):
		case <-ctx.Done():
		}
	}
	return nil
}
