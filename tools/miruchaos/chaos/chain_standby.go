package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
)

// standby is a cluster that applies the primary's continuous backup. It has a different number of shards than the
// primary.
type standby struct {
	config   Config // the primary cluster's configuration
	location string

	cluster *cluster // nil until standby.replace has started a cluster
	service *service
}

// replace starts a new standby cluster, and waits until it has restored a first state from the backup.
func (s *standby) replace(ctx context.Context) error {
	s.stop()
	c, err := s.config.startSmall(ctx, 3, "disk")
	if err != nil {
		return err
	}
	_, err = c.kv.DeleteFrom(ctx, []byte{0}, nil)
	s.cluster, s.service = c, c.startService(ctx, "standby", "follow", s.location)
	if err != nil {
		return err
	}
	return c.expect(ctx, "the standby does not begin", func(ctx context.Context) error {
		out, err := c.miructl(ctx, c.router, "cluster", "mode")
		if err == nil && !strings.Contains(string(out), "with its state of") {
			return errors.Join(fmt.Errorf("its mode is %s", out), s.service.lastFailure())
		}
		return err
	})
}

// expect waits until the standby's keys and values equal the given state.
func (s *standby) expect(ctx context.Context, want state) error {
	return s.cluster.expect(ctx, "the standby differs", func(ctx context.Context) error {
		got, err := s.cluster.state(ctx)
		if err != nil {
			return err
		}
		return want.compare(got)
	})
}

func (s *standby) expectStop(ctx context.Context) error {
	return s.cluster.expect(ctx, "the standby does not stop at the end of its chain", func(context.Context) error {
		if err := s.service.lastFailure(); !strings.Contains(fmt.Sprint(err), "the chain has ended") {
			return cmp.Or(err, errors.New("it still runs"))
		}
		return nil
	})
}

// promote turns the standby into an ordinary cluster. It then checks that this cluster holds the expected data, and
// that a write to it succeeds.
func (s *standby) promote(ctx context.Context, want state, flags ...string) error {
	c := s.cluster
	if _, err := c.miructl(ctx, c.router, append([]string{"standby", "promote", s.location}, flags...)...); err != nil {
		return err
	}
	if err := s.expect(ctx, want); err != nil {
		return err
	}
	return c.put(ctx, "promoted", nil)
}

func (s *standby) stop() {
	if s.cluster != nil {
		s.service.stop()
		s.cluster.stop()
		s.cluster = nil
	}
}
