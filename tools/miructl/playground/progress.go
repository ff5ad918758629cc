package playground

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// reportInterval is how often the progress of a start is printed. A usual start takes less time than that, and so
	// prints no progress.
	reportInterval = 5 * time.Second
	// slowReplicas is the number of replicas per store above which the user is warned of a slow start. Creating that
	// many replicas takes about half a minute, and twice as many take four times as long.
	slowReplicas = 256
)

// stage says how far the playground's start has come. The field led counts the shards that have a leader, and the
// field shards counts all shards. Both are zero until the playground begins to wait for leaders.
type stage struct {
	text        string
	led, shards uint32
}

// progress estimates the remaining time of a start.
type progress struct {
	// base is the elapsed time at the first progress message in which a shard had a leader. The field baseLed is the
	// number of shards that had a leader at that time.
	base    time.Duration
	baseLed uint32
}

// line returns the progress message for the current stage of the start, with an estimate of the remaining time if one
// is possible.
func (p *progress) line(s stage, elapsed time.Duration) string {
	line := fmt.Sprintf("After %v: %s", elapsed.Round(time.Second), s.text)
	if p.baseLed == 0 {
		p.base, p.baseLed = elapsed, s.led
	}
	if s.led <= p.baseLed {
		return line
	}
	// For each new replica, RocksDB rewrites the options of all replicas of the store, so the work is quadratic.
	work := func(from, to uint32) float64 { return float64(to*to - from*from) }
	left := time.Duration(float64(elapsed-p.base) * work(s.led, s.shards) / work(p.baseLed, s.led))
	return fmt.Sprintf("%s; about %v left", line, max(left.Round(reportInterval), reportInterval))
}

var errStalled = errors.New("the start makes no progress")

// followProgress prints the progress of the start until the returned function is called. The returned context ends if
// no further shard gets a leader for Config.StartTimeout. The printing runs on its own goroutine, because a call to a
// busy cluster may block the caller.
func (p *Playground) followProgress(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	p.stage.Store(&stage{text: "waiting for the placement driver"})
	done := make(chan struct{})
	go func() {
		defer close(done)
		var estimate progress
		var mostLed uint32
		stalled := time.NewTimer(p.config.StartTimeout)
		for begin, tick := time.Now(), time.Tick(reportInterval); ; {
			select {
			case <-tick:
				reached := *p.stage.Load()
				p.say("%s", estimate.line(reached, time.Since(begin)))
				if reached.led > mostLed {
					mostLed = reached.led
					stalled.Reset(p.config.StartTimeout)
				}
			case <-stalled.C:
				cancel(errStalled)
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}
