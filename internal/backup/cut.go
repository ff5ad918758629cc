package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// CutAttachment names the file that marks a backup as one of a cut (B7).
const CutAttachment = "cut"

// Cutter is what Create asks of a client for a backup of one moment.
type Cutter interface {
	CreateCut(ctx context.Context) (client.Cut, error)
	ReleaseCut(ctx context.Context, token []byte) error
}

// CutOptions say how a backup becomes one of a single moment. The zero value makes no cut.
type CutOptions struct {
	From Cutter
	// Required makes the backup fail rather than go on without a cut.
	Required bool
	// Warn is told when the backup starts over, or goes on without a cut.
	Warn func(message string)

	// renewEvery is renewCutEvery, except in tests.
	renewEvery time.Duration
}

// Cut is the content of CutAttachment.
type Cut struct {
	// Time is the moment, by the clock of the router that made the cut.
	Time time.Time `json:"time"`
	// PauseMs is the longest for which a shard held writes back.
	PauseMs int64 `json:"pause_ms"`
}

// Cut returns the moment of a backup, or nil if it is of none.
func (a Attachments) Cut() *Cut {
	var c Cut
	if json.Unmarshal(a[CutAttachment], &c) != nil {
		return nil
	}
	return &c
}

// maxRestarts bounds how often a backup starts over with another cut.
const maxRestarts = 2

// afterLoss returns the options with which a backup starts over after it has lost its cut.
func (o CutOptions) afterLoss(restarts int, cause error) (next CutOptions, again bool) {
	switch {
	case restarts < maxRestarts:
		o.Warn(fmt.Sprintf("the backup starts over with another cut: %v", cause))
		return o, true
	case o.Required:
		return o, false
	}
	o.warnOfScan(cause)
	return CutOptions{}, true
}

func (o CutOptions) warnOfScan(cause error) {
	o.Warn(fmt.Sprintf("the backup will not be of one moment, and may hold a part of a transaction: %v", cause))
}

// scanCut is scanAll at a new cut, if the options and the cluster allow one.
func (c *creation) scanCut(ctx context.Context, from Source) error {
	o := c.options.Cut
	delete(c.options.Attachments, CutAttachment)
	if o.From == nil {
		return c.scanAll(ctx, from, nil)
	}
	cut, err := o.From.CreateCut(ctx)
	if err != nil {
		if o.Required || ctx.Err() != nil || hasReason(err, kvpb.Reason_REASON_UNAUTHENTICATED) {
			return errors.Join(fmt.Errorf("make a cut: %w", err), ctx.Err())
		}
		o.warnOfScan(err)
		return c.scanAll(ctx, from, nil)
	}
	defer releaseCut(ctx, o.From, cut.Token)
	defer holdCut(ctx, from, cut.Token, o.renewEvery)()
	c.options.Attachments[CutAttachment], err = json.Marshal(Cut{Time: cut.Time.UTC(), PauseMs: cut.Pause.Milliseconds()})
	if err != nil {
		return err
	}
	return c.scanAll(ctx, from, cut.Token)
}

func hasReason(err error, reason kvpb.Reason) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && failed.Reason == reason
}

// releaseTimeout bounds the release of a cut, which also runs after Ctrl-C. Without it the cut expires.
const releaseTimeout = 2 * time.Second

// renewCutEvery is a quarter of the time for which stores keep an unused pin.
const renewCutEvery = 30 * time.Second

// holdCut keeps a cut until stop is called. A router does so only while it scans, and it ends a scan
// that waits for a slow upload or a low rate. Any scan of all shards renews the cut (B5).
func holdCut(ctx context.Context, from Source, token []byte, renewEvery time.Duration) (stop func()) {
	holding, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		due := time.NewTicker(renewEvery)
		defer due.Stop()
		for {
			select {
			case <-due.C:
				for _, err := range from.Scan(holding, client.Range{Cut: token, Limit: 1, KeysOnly: true}) {
					if errors.Is(err, client.ErrCutLost) {
						return // the backup's own scan will report it
					}
				}
			case <-holding.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		renewing.Wait()
	}
}

func releaseCut(ctx context.Context, from Cutter, token []byte) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	_ = from.ReleaseCut(ctx, token)
}
