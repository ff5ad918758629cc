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

// CutAttachment names the attachment that marks a backup as read from a cut, which is a consistent snapshot of all
// shards (B7).
const CutAttachment = "cut"

// Cutter is the part of a client with which Create makes and releases a cut.
type Cutter interface {
	CreateCut(ctx context.Context) (client.Cut, error)
	ReleaseCut(ctx context.Context, token []byte) error
}

// CutOptions say whether a backup is read from a cut, which is a consistent snapshot of all shards. The zero value
// asks for no cut.
type CutOptions struct {
	// From makes the cut. If it is nil, the backup scans the current keys.
	From Cutter
	// Required makes the backup fail rather than go on without a cut.
	Required bool
	// Warn is called when the backup starts over, or continues without a cut.
	Warn func(message string)

	// renewEvery is renewCutEvery, except in tests.
	renewEvery time.Duration
}

// Cut is the content of CutAttachment.
type Cut struct {
	// Time is when the cut was made, by the clock of the router that made it.
	Time time.Time `json:"time"`
	// PauseMs is the longest time for which any shard has delayed writes to make the cut.
	PauseMs int64 `json:"pause_ms"`
}

// Cut describes the consistent snapshot from which the backup was read. It returns nil if the backup used no
// snapshot.
func (a Attachments) Cut() *Cut {
	var c Cut
	if json.Unmarshal(a[CutAttachment], &c) != nil {
		return nil
	}
	return &c
}

// maxRestarts bounds how often a backup starts over with another cut.
const maxRestarts = 2

// afterLoss decides whether a backup starts over after it has lost its snapshot (cut), and returns the options for
// the next attempt. After maxRestarts restarts, the next attempt uses no cut, or the backup fails if a cut is
// required.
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

// scanCut makes a consistent snapshot (cut), and writes all its keys. It scans the current keys instead if the
// options ask for no cut, or if the cluster cannot make a cut and the options do not require it.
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

// hasReason reports whether err is an error of the cluster with this reason.
func hasReason(err error, reason kvpb.Reason) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && failed.Reason == reason
}

// releaseTimeout bounds the release of a cut, which also runs after Ctrl-C. A cut that is not released expires.
const releaseTimeout = 2 * time.Second

// renewCutEvery is how often holdCut renews a cut. Stores keep an unused snapshot for four times as long.
const renewCutEvery = 30 * time.Second

// holdCut renews a cut in the background until the returned function is called. The backup's own scan is not enough:
// a router renews a cut only while it serves a scan, and it ends a scan that waits for a slow upload or a low rate.
// Any scan of all shards renews the cut (B5), so holdCut periodically scans one key.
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
						return // the backup's own scan will report the error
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
