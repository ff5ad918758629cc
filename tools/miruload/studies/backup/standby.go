package backup

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

func (r *run) standbyTable(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Standby", Numbers: 1,
		Intro: r.describeLoad() + ". The standby has as many shards as the primary, and shares the machine with it. " +
			"Its lag is the age of the newest delta that it has applied, until it has all puts.",
		Header: []string{"shards", "puts/s", "largest lag", "peak memory of standby follow"},
	}
	for _, shards := range r.Shards {
		r.Say("%d shards, with a standby", shards)
		row, err := r.standbyRow(ctx, shards)
		if err != nil {
			return table, fmt.Errorf("%d shards, with a standby: %w", shards, err)
		}
		table.Rows = append(table.Rows, row)
	}
	return table, nil
}

func (r *run) standbyRow(ctx context.Context, shards int) ([]string, error) {
	standby, err := r.start(ctx, shards, 0, "--raft-log=disk")
	if err != nil {
		return nil, err
	}
	defer standby.Stop()
	primary, err := r.start(ctx, shards, r.Keys)
	if err != nil {
		return nil, err
	}
	defer primary.Stop()
	f, err := r.follow(ctx, primary)
	if err != nil {
		return nil, err
	}
	applier, err := standby.StartMiructl(followerKind, r.BinDir, "standby", "follow", f.location)
	if err != nil {
		return nil, err
	}
	if err := watchReports(ctx, standby, hasDeltaAfter(time.Time{})); err != nil {
		return nil, err
	}
	puts, lagMs, err := r.putBeside(ctx, primary, standby)
	if err != nil {
		return nil, err
	}
	peak, err := usage.PeakRSSBytes(applier)
	return []string{strconv.Itoa(shards), report.Count(puts.OpsPerSecond), report.Micros(int64(lagMs) * 1000), report.Bytes(peak)}, err
}

// putBeside measures puts on the primary cluster while a standby cluster copies the writes. It waits until the
// standby has applied the last put. It returns the measurement, and the standby's largest lag.
func (r *run) putBeside(ctx context.Context, primary, standby *cluster.Cluster) (puts *result.Run, lagMs uint64, _ error) {
	var endedMs atomic.Uint64
	endedMs.Store(math.MaxUint64)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		puts, err = r.put(ctx, primary)
		endedMs.Store(uint64(time.Now().UnixMilli()))
		return err
	})
	group.Go(func() error {
		return watchReports(ctx, standby, func(b *pdpb.BackupStatus) bool {
			lagMs = max(lagMs, b.AgeMs)
			return b.NewestMs > endedMs.Load()
		})
	})
	err := group.Wait()
	return puts, lagMs, err
}
