package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

const (
	// betweenDeltasPatience is how long a backup of a standby looks for a pause between two deltas.
	betweenDeltasPatience = time.Minute
	betweenDeltasPause    = 100 * time.Millisecond
)

var errAmidDelta = errors.New("the standby is loading keys, or has applied only a part of a delta: see miructl cluster mode")

// CutBetweenDeltas makes a cut of a standby that shows one state of its primary. A delta is not applied atomically, so
// any other cut may hold a part of a transaction.
func CutBetweenDeltas(ctx context.Context, kv *client.Client, create func(context.Context) (client.Cut, error)) (client.Cut, error) {
	for began := time.Now(); ; sleep(ctx, betweenDeltasPause) {
		cut, err := cutIfSettled(ctx, kv, create)
		if !errors.Is(err, errAmidDelta) || time.Since(began) > betweenDeltasPatience {
			return cut, err
		}
	}
}

// cutIfSettled relies on the epoch of the mode, which rises before the first write of a delta or a load (B13).
func cutIfSettled(ctx context.Context, kv *client.Client, create func(context.Context) (client.Cut, error)) (client.Cut, error) {
	before, err := settledEpoch(ctx, kv)
	if err != nil {
		return client.Cut{}, err
	}
	cut, err := create(ctx)
	if err != nil {
		return client.Cut{}, err
	}
	after, err := settledEpoch(ctx, kv)
	if err == nil && after != before {
		err = errAmidDelta
	}
	if err != nil {
		releaseCut(ctx, kv, cut.Token)
		return client.Cut{}, err
	}
	return cut, nil
}

func settledEpoch(ctx context.Context, kv *client.Client) (uint64, error) {
	modes, err := kv.SetMode(ctx, nil, 0)
	if err != nil {
		return 0, fmt.Errorf("read the progress of the standby: %w", err)
	}
	found, err := stateOfModes(modes)
	if err == nil && found.following && (found.lostData || found.note.isMixed()) {
		err = errAmidDelta
	}
	return found.modeEpoch, err
}
