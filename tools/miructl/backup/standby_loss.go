package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// A delta has only the keys that the primary has changed, so a key that the standby loses does not return by itself
// (B25). Shards refuse deletions and evictions, which leaves these causes:
//
//   - The shards' time is ahead, and keys have expired early. That heals when the true time gets there: by then each
//     such key has expired on the primary too, or has changed.
//   - That time is set back. Nothing heals then, so the standby reloads.
//   - A shard is recovered with a loss. The standby reloads.

// maxShardsAhead is how far the shards' time may be ahead of this machine's clock, which may be a laptop's.
const maxShardsAhead = 5 * time.Second

var (
	errTimeWasReset = errors.New("keys have expired early, before the standby's time was set back")
	errWasRecovered = errors.New("a shard of the standby was recovered, and may have lost writes")
)

// lossMarks are the parts of kvpb.LossSigns that change with each loss that needs a reload.
type lossMarks struct {
	Resets     uint64 `json:"resets,omitempty"`
	Recoveries uint64 `json:"recoveries,omitempty"`
}

// lossSigns is what the shards have answered to one SetMode. It is zero if the answer had no signs.
type lossSigns struct {
	known bool
	marks lossMarks
	// lead is how far the shards' time was ahead of this machine's clock. It is negative if it was behind.
	lead time.Duration
}

// exchangeMode is client.Client.SetMode with the signs of a loss.
func exchangeMode(ctx context.Context, kv *client.Client, mode *kvpb.Mode, versionFloor uint64) ([]*kvpb.Mode, lossSigns, error) {
	sent := time.Now()
	got, err := kv.ExchangeMode(ctx, &kvpb.SetModeRequest{Mode: mode, VersionFloor: versionFloor})
	signs := got.GetLossSigns()
	if signs == nil {
		return got.GetModes(), lossSigns{}, err
	}
	// A time between the request and its answer counts as equal to this machine's.
	shards := time.UnixMilli(int64(signs.TimeMs))
	lead := max(0, time.Until(shards)) + min(0, shards.Sub(sent))
	return got.Modes, lossSigns{known: true, marks: lossMarks{signs.Resets, signs.Recoveries}, lead: lead}, err
}

// lacking says why a standby with the given note may lack keys of its delta, or returns nil.
func (s lossSigns) lacking(n standbyNote) error {
	switch {
	case !s.known:
		return nil
	case s.isAhead():
		return fmt.Errorf("keys expire early, because the time of the standby's shards is %v ahead of miructl's clock: "+
			"correct the clocks, and then run miructl cluster reset-time if health asks for it", s.lead.Round(time.Second))
	case s.marks.Resets != n.Loaded.Resets:
		return errTimeWasReset
	case s.marks.Recoveries != n.Loaded.Recoveries:
		return errWasRecovered
	}
	return nil
}

// isAhead reports whether the shards would drop some keys of a reload at once.
func (s lossSigns) isAhead() bool { return s.lead > maxShardsAhead }

// clockLead returns how far this machine's clock is ahead of the shards' time.
func (s lossSigns) clockLead() time.Duration { return max(0, -s.lead) }
