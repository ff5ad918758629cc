package pd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v7"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/pd/meta/etcd"
)

// These errors make the driver restart its embedded etcd.
var (
	errNewAuthorities = errors.New("--tls-ca has changed")
	errSuperseded     = errors.New("this placement driver has run on another directory since it used this one, and joins again")
)

func (s *Server) openEtcd(ctx context.Context) (err error) {
	if s.etcd != nil {
		return nil
	}
	if len(s.config.EtcdEndpoints) == 0 {
		return s.startMember(ctx)
	}
	files := s.config.TLS
	// An external etcd is not a store, router or driver, so do not require it to show a node certificate.
	files.RequireRole = false
	s.etcd, err = etcd.Dial(s.config.EtcdEndpoints, files, s.log)
	return err
}

func (s *Server) startMember(ctx context.Context) error {
	if err := s.config.checkRoleKept(); err != nil {
		return err
	}
	config := s.config.embedded()
	config.Waiting = func(cause error) { s.entryErr.Store(&cause) }
	defer s.entryErr.Store(nil)
	member, err := etcd.Start(ctx, config)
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

// useEtcd runs the driver's background tasks that need etcd, until ctx ends.
//
// The embedded etcd reads the CA certificates only at startup. So useEtcd restarts etcd when these certificates
// change. The driver's own ports stay open during the restart.
func (s *Server) useEtcd(ctx context.Context) error {
	for {
		if err := s.dropFormerCandidates(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		group, running := errgroup.WithContext(ctx)
		for _, run := range []func(context.Context) error{
			s.follow, s.lead, s.watchMember, s.watchDrivers, s.watchOlderDrivers, s.watchLinks, s.watchHistories, s.watchAuthorities,
		} {
			group.Go(func() error { return run(running) })
		}
		cause := group.Wait()
		switch {
		case errors.Is(cause, errSuperseded):
			if err := s.member.Load().SetAside(ctx); err != nil {
				return fmt.Errorf("set the outdated files of the embedded etcd aside: %w", err)
			}
		case !errors.Is(cause, errNewAuthorities):
			return cause
		}
		s.log.Info("restarting the embedded etcd", "cause", cause)
		if err := s.restartMember(ctx); ctx.Err() != nil {
			// If the driver began to shut down during the restart, close the new etcd here. Server.stop may have
			// closed only the old one.
			return s.closeEtcd()
		} else if err != nil {
			return fmt.Errorf("restart the embedded etcd (%w): %w", cause, err)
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
	switch err := member.Failure(ctx); {
	case err == nil:
		return nil
	case member.Superseded(ctx, s.config.embedded()):
		return errSuperseded
	default:
		return fmt.Errorf("the embedded etcd stopped: %w", err)
	}
}

func (s *Server) watchAuthorities(ctx context.Context) error {
	if member := s.member.Load(); member != nil && member.AwaitRestart(ctx) {
		return errNewAuthorities
	}
	return nil
}

// restartMember closes the embedded etcd and starts it again. It retries the start, which can fail while the TLS
// certificate and key files are being replaced.
func (s *Server) restartMember(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, memberRestartTimeout)
	defer cancel()
	last := s.member.Load().Close(ctx)
	if last == nil {
		// Keep the last error of startMember, and ignore the error of Retry, which would only say that the time ran
		// out.
		_, _ = backoff.Retry(ctx, func() (any, error) {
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
