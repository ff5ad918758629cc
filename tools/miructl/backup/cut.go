package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// CutAttachment is the name of a metadata file. A backup has this file if it was read from a cut (B7).
const CutAttachment = "cut"

// Cutter has the client methods that create and release a cut.
type Cutter interface {
	CreateCut(ctx context.Context) (client.Cut, error)
	ReleaseCut(ctx context.Context, token []byte) error
}

// CutOptions say whether a backup is read from a cut. The zero value asks for no cut.
type CutOptions struct {
	// From is the client that takes the cut. If it is nil, the backup scans the live data.
	From Cutter
	// Required makes the backup fail if no cut is available, instead of scanning the live data.
	Required bool
	// Warn is called when the backup starts over, or continues without a cut.
	Warn func(message string)

	// renewEvery is how often the cut is renewed so that it does not expire. Only tests change it from
	// renewCutEvery.
	renewEvery time.Duration
}

// Cut describes the cut from which a backup was read. The backup stores it as JSON, under the name
// CutAttachment.
type Cut struct {
	// Time is when the cut was taken, by the clock of the router that took it.
	Time time.Time `json:"time"`
	// PauseMs is the longest time for which any shard paused its writes while the cut was taken.
	PauseMs int64 `json:"pause_ms"`
	// Hidden lists the layouts that did not serve, for a backup without the list of namespaces (G11).
	Hidden []keyspace.Namespace `json:"hidden,omitempty"`
}

// Cut describes the cut from which the backup was read. It returns nil if the backup used none.
func (a Attachments) Cut() *Cut {
	var c Cut
	if json.Unmarshal(a[CutAttachment], &c) != nil {
		return nil
	}
	return &c
}

// A backup's cut can be lost, for example when a store goes down. The backup then starts over with a new cut, at most
// maxRestarts times.
const maxRestarts = 2

// afterLoss decides whether a backup starts over after it has lost its cut, and returns the options for the next
// attempt. The backup tries a new cut up to maxRestarts times. After that, it gives up if o.Required is set, and
// otherwise starts over without a cut.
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

// scanCut makes a cut, and writes its keys to the backup. It scans the live data instead in two cases:
//   - The options ask for no cut.
//   - The cluster cannot make a cut, and CutOptions.Required is false.
func (c *creation) scanCut(ctx context.Context, from Source) error {
	o := c.options.Cut
	delete(c.options.Attachments, CutAttachment)
	if o.From == nil {
		return c.scanAll(ctx, from, nil)
	}
	cut, err := o.From.CreateCut(ctx)
	if err != nil {
		if o.Required || ctx.Err() != nil || errors.Is(err, ErrLayoutUnknown) || hasReason(err, kvpb.Reason_REASON_UNAUTHENTICATED) {
			return errors.Join(fmt.Errorf("make a cut: %w", err), ctx.Err())
		}
		o.warnOfScan(err)
		return c.scanAll(ctx, from, nil)
	}
	defer releaseCut(ctx, o.From, cut.Token)
	defer holdCut(ctx, from, cut.Token, o.renewEvery)()
	c.options.Attachments[CutAttachment], err = json.Marshal(Cut{Time: cut.Time.UTC(), PauseMs: cut.Pause.Milliseconds(), Hidden: hiddenLayouts(cut.Gates)})
	if err != nil {
		return err
	}
	return c.scanAll(ctx, from, cut.Token)
}

func hasReason(err error, reason kvpb.Reason) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && failed.Reason == reason
}

// A backup releases its cut even after Ctrl-C, so this call needs a timeout of its own, releaseTimeout. If the
// call fails, the cut expires by itself.
const releaseTimeout = 2 * time.Second

// renewCutEvery is how often a backup renews its cut to keep it from expiring. Stores keep an unused cut for four
// times as long.
const renewCutEvery = 30 * time.Second

// holdCut keeps a cut from expiring, until the returned function is called. It periodically runs a scan with a limit of
// one key. Even such a scan reaches all shards, and so renews the cut (B5).
//
// The backup's own scan is not enough. If it stalls on a slow upload or a rate limit, the router ends it and stops
// renewing the cut.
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
						return // Stop renewing the lost cut. The backup's own scan will report the loss.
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
