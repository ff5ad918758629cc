package pd

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta/etcd"
)

// watchDisk checks the disk of the embedded etcd every second, and returns an error when that disk is nearly full.
func (s *Server) watchDisk(ctx context.Context) error {
	if s.member.Load() == nil {
		return nil
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if space, err := diskspace.Of(s.config.DataDir); err == nil && space.Below(diskFullBytes) {
			err := fmt.Errorf("%w: %s has %d MiB free: make room on its file system, then start again",
				etcd.ErrDiskFull, s.config.DataDir, space.FreeBytes>>20)
			s.log.Error("stopping", "cause", err) // Log the cause at once, because etcd may panic during its last writes.
			return err
		}
	}
}

// findLowDisk returns an issue if this placement driver's disk is almost full, or if its data directory is missing or
// unreadable.
func (s *Server) findLowDisk() []health.Issue {
	if s.member.Load() == nil {
		return nil
	}
	switch space, err := diskspace.Of(s.config.DataDir); {
	case err != nil:
		return []health.Issue{{
			What: fmt.Sprintf("the data directory of placement driver %s is gone or unreadable: %v", s.config.Name, err),
			Todo: "put it back, or add another placement driver (miruvor-pd --join) before this one stops",
		}}
	case space.Below(diskLowBytes):
		return []health.Issue{{
			What: fmt.Sprintf("the disk of placement driver %s is almost full: %s has %d MiB free, and it stops below %d MiB",
				s.config.Name, s.config.DataDir, space.FreeBytes>>20, diskFullBytes>>20),
			Todo: "make room on that file system",
		}}
	}
	return nil
}
