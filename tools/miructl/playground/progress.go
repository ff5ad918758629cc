package playground

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// reportInterval is the time between progress messages during startup. Usually the playground is ready before the
	// first message is due.
	reportInterval = 5 * time.Second
	// slowReplicas is the number of replicas per store above which the user is warned of a slow start. Creating that
	// many replicas takes about half a minute, and twice as many take four times as long.
	slowReplicas = 256
)

// stage says how far the playground's startup has come. The field "led" counts the shards that have a leader, and
// "shards" counts all shards. Both are zero until the playground begins to wait for leaders.
type stage struct {
	text        string
	led, shards uint32
}

// progress holds the state for estimating the time until the playground is ready.
type progress struct {
	// These fields hold the first sample in which any shard had a leader. The speed of the startup is measured
	// relative to this sample. "base" is the elapsed time, and baseLed is the number of shards with a leader.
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
	// Estimate the remaining time. Creating n replicas takes a time proportional to n*n. The reason is that RocksDB
	// rewrites its options file whenever replicas are added, and that file grows with each replica.
	work := func(from, to uint32) float64 { return float64(to*to - from*from) }
	left := time.Duration(float64(elapsed-p.base) * work(s.led, s.shards) / work(p.baseLed, s.led))
	return fmt.Sprintf("%s; about %v left", line, max(left.Round(reportInterval), reportInterval))
}

var errStalled = errors.New("the start makes no progress")

// followProgress prints progress messages during startup, until the caller calls "stop". A separate goroutine prints
// them, because the caller may be blocked in a request to a busy cluster.
//
// The returned context is canceled if the startup stalls. A stall means that no further shard gets a leader within
// Config.StartTimeout.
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
