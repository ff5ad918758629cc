package playground

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// reportInterval is how often the progress of a start is printed. A usual start is shorter, and prints none.
	reportInterval = 5 * time.Second
	// slowReplicas is a number of replicas per store that takes about half a minute to create. Twice as many take
	// four times as long.
	slowReplicas = 256
)

// stage says how far the start has come. The field led counts the shards that have a leader, and shards counts all
// shards. Both are zero until the start waits for leaders.
type stage struct {
	text        string
	led, shards uint32
}

// progress estimates the remaining time of a start.
type progress struct {
	// base is the elapsed time at the first report in which a shard had a leader.
	base    time.Duration
	baseLed uint32
}

// line describes a stage that was reached after the given time.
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

// followProgress prints the stage until stop is called, and ends the context once no shard has got
// a leader for StartTimeout. It has its own goroutine, because a call to a busy cluster may block.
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
