package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// A restore and a standby leave out the keys that have expired by this machine's clock. If that clock is ahead of the
// cluster's, they would end TTLs early.

// maxClockAhead exceeds the age of the reports from which the clocks of a cluster are known.
const maxClockAhead = 2 * time.Minute

var errClockAhead = errors.New("this machine's clock is ahead of the cluster's")

// compareClock fails with errClockAhead if this machine's clock is ahead of the median of the daemons' clocks.
func compareClock(ctx context.Context, cluster *admin.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	var clocksMs []int64
	err := cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		for _, p := range status.GetProcesses() {
			clocksMs = append(clocksMs, p.Report.GetClockMs())
		}
		return err
	})
	if len(clocksMs) == 0 {
		return err
	}
	slices.Sort(clocksMs)
	if ahead := time.Since(time.UnixMilli(clocksMs[len(clocksMs)/2])); ahead > maxClockAhead {
		return fmt.Errorf("%w by %v", errClockAhead, ahead.Round(time.Minute))
	}
	return nil
}

// clockWatch compares the clocks for a standby: at its start, and again whenever this machine's has stepped ahead.
type clockWatch struct {
	// trusted is when the clock was last accepted, or zero.
	trusted time.Time
	// suspect is set from a step or a bad comparison until a good one. Only then must a placement driver answer.
	suspect bool
}

func (w *clockWatch) check(ctx context.Context, cluster *admin.Cluster) error {
	now := time.Now()
	if !w.trusted.IsZero() && !w.suspect {
		// Round drops the monotonic reading, so the difference is how far the wall clock has stepped.
		w.suspect = now.Round(0).Sub(w.trusted)-now.Sub(w.trusted) > maxClockAhead
		if !w.suspect {
			return nil
		}
	}
	err := compareClock(ctx, cluster)
	w.suspect = errors.Is(err, errClockAhead) || (w.suspect && err != nil)
	if w.suspect {
		return fmt.Errorf("keys could expire early, so check the clocks: %w", err)
	}
	w.trusted = now
	return nil
}
