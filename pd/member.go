package pd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v5"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/pd/meta/etcd"
)

var errNewAuthorities = errors.New("--tls-ca has changed")

func (s *Server) openEtcd(ctx context.Context) (err error) {
	if s.etcd != nil {
		return nil
	}
	if len(s.config.EtcdEndpoints) == 0 {
		return s.startMember(ctx)
	}
	files := s.config.TLS
	files.RequireRole = false // an external etcd has its own certificate
	s.etcd, err = etcd.Dial(s.config.EtcdEndpoints, files, s.log)
	return err
}

func (s *Server) startMember(ctx context.Context) error {
	if err := s.config.checkRoleKept(); err != nil {
		return err
	}
	member, err := etcd.Start(ctx, s.config.embedded())
	if err != nil {
		return err
	}
	if err := s.config.recordRole(); err != nil {
		s.log.Warn("cannot record the setting of --tls-require-role for the next start", "cause", err)
	}
	s.member.Store(member)
	s.etcd = member.Client()
	return nil
}

// useEtcd runs everything that needs etcd until ctx ends. The embedded etcd reads its authorities
// only when it starts, so it is restarted when they change. The driver's own ports stay open.
func (s *Server) useEtcd(ctx context.Context) error {
	for {
		if err := s.dropFormerCandidates(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		group, running := errgroup.WithContext(ctx)
		for _, run := range []func(context.Context) error{s.follow, s.lead, s.watchMember, s.watchDrivers, s.watchAuthorities} {
			group.Go(func() error { return run(running) })
		}
		if err := group.Wait(); !errors.Is(err, errNewAuthorities) {
			return err
		}
		s.log.Info("restarting the embedded etcd", "cause", errNewAuthorities)
		if err := s.restartMember(ctx); ctx.Err() != nil {
			return s.closeEtcd() // stop may have missed the new member
		} else if err != nil {
			return fmt.Errorf("restart the embedded etcd with new authorities: %w", err)
		}
	}
}

func (s *Server) watchMember(ctx context.Context) error {
	member := s.member.Load()
	if member == nil {
		if len(s.config.EtcdEndpoints) > 0 {
			etcd.Monitor(ctx, s.etcd, s.log)
		}
		return nil
	}
	if err := member.Failure(ctx); err != nil {
		return fmt.Errorf("the embedded etcd stopped: %w", err)
	}
	return nil
}

func (s *Server) watchAuthorities(ctx context.Context) error {
	if member := s.member.Load(); member != nil && member.AwaitRestart(ctx) {
		return errNewAuthorities
	}
	return nil
}

// restartMember retries, because the certificate and key may be replaced at this moment too.
func (s *Server) restartMember(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, memberRestartTimeout)
	defer cancel()
	last := s.member.Load().Close(ctx)
	if last == nil {
		_, _ = backoff.Retry(ctx, func() (any, error) { // its error would hide the cause behind the timeout
			last = s.startMember(ctx)
			return nil, last
		})
	}
	return last
}

func (s *Server) closeEtcd() error {
	member := s.member.Load()
	if member == nil {
		return s.etcd.Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return member.Close(ctx)
}
