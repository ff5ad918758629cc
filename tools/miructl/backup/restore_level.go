package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// ErrLowLevel says that the backup has data which the cluster cannot hold yet.
var ErrLowLevel = errors.New("the cluster's feature level is too low")

// LevelCheck reports whether the cluster is known to be below a feature level.
type LevelCheck func(context.Context, level.Level) bool

// levelNeeds gathers what the records of a backup need of the cluster's feature level.
type levelNeeds struct {
	selection Selection
	// collection is the first collection to be written.
	collection []byte
	// withLargeName is the first key to be written that has a large field or member.
	withLargeName []byte
	// bitmap is the first key to be written that is a bitmap.
	bitmap []byte
}

func (n *levelNeeds) note(r *kvpb.Record) {
	if !isPiece(r) {
		return
	}
	noteFirst := func(first *[]byte) {
		if *first != nil || hasExpired(r) {
			return
		}
		if _, selected := n.selection.rename(r.Key); selected {
			*first = r.Key
		}
	}
	noteFirst(&n.collection)
	if isBitmap(r) {
		noteFirst(&n.bitmap)
	} else if n.withLargeName == nil && collection.HasLargeName(r.Value) {
		noteFirst(&n.withLargeName)
	}
}

// checkLevel fails if the cluster's feature level is too low for the collections that are to be written.
func (r *restoration) checkLevel(ctx context.Context, needs levelNeeds) error {
	if r.options.StringsOnly {
		return nil
	}
	if lacks := r.options.LacksLevel; needs.collection != nil && lacks != nil && lacks(ctx, level.Collections) {
		return fmt.Errorf("nothing was written: %w: collections such as %.80q need feature level %d; upgrade the cluster, and see miructl cluster level\n"+
			"--strings-only restores the other keys.", ErrLowLevel, needs.collection, level.Collections)
	}
	if lacks := r.options.LacksLevel; needs.bitmap != nil && lacks != nil && lacks(ctx, level.Bitmaps) {
		return fmt.Errorf("nothing was written: %w: key %.80q is a string of over %d MiB, which needs level %d: %s",
			ErrLowLevel, needs.bitmap, collection.MaxValue>>20, level.Bitmaps, level.Remedy)
	}
	return r.checkLargeNames(ctx, needs)
}

func (r *restoration) checkLargeNames(ctx context.Context, needs levelNeeds) error {
	if lacks := r.options.LacksLevel; needs.withLargeName == nil || lacks == nil || !lacks(ctx, level.Large) {
		return nil
	}
	return fmt.Errorf("nothing was written: %w: key %.80q has a field or member of over %d KiB, which needs level %d; "+
		"upgrade the cluster, and see miructl cluster level", ErrLowLevel, needs.withLargeName, collection.MaxShortName>>10, level.Large)
}
