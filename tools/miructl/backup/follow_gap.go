package backup

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/delta"
)

// reasonOfGap returns a shard's reason if the error is its refusal to continue a delta, and otherwise "".
func reasonOfGap(err error) string {
	if gone, ok := errors.AsType[*client.Error](err); ok && gone.Reason == kvpb.Reason_REASON_HISTORY_GONE {
		return gone.Message
	}
	return ""
}

// gravestReason is given one reason for which a chain ends at its last delta. It returns that of a shard which has lost
// writes instead, if there is one, because standbys and health learn only the reason that the next chain records.
func gravestReason(ctx context.Context, from FollowSource, last *Delta, cut client.Cut, known string) (string, error) {
	if lineage.SaysLoss(known) {
		return known, nil
	}
	spans, err := delta.Spans(last.positions(), cut.Positions)
	if err != nil {
		return "", err
	}
	for _, span := range spans {
		_, err := from.CutChanges(ctx, cut.Token, span.Next)
		switch why := reasonOfGap(err); {
		case lineage.SaysLoss(why):
			return why, nil
		case why == "" && err != nil:
			return "", err
		}
	}
	return known, nil
}
