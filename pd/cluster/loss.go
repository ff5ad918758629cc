package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
)

// recentLosses lists the shard's recoveries that may have lost writes, oldest first. Recoveries older than LossShown
// are left out.
func (v *View) recentLosses(record *metapb.Shard, now time.Time) []*metapb.Loss {
	losses := slices.Clone(record.EarlierLosses)
	if f := record.Formation; f.GetLoss() != "" {
		losses = append(losses, &metapb.Loss{Generation: f.Generation, BaseIndex: f.BaseIndex, AtMs: f.AtMs, What: f.Loss})
	}
	return slices.DeleteFunc(losses, func(l *metapb.Loss) bool { return v.dates.Age(int64(l.AtMs), now) > LossShown })
}

// carriedLosses lists the shard's recent recoveries that may have lost writes. The caller copies this list into the
// record of the next generation. A list that is too long is shortened, but keeps its oldest entry. That entry tells
// an administrator how far back to check the data.
func (v *View) carriedLosses(record *metapb.Shard, now time.Time) []*metapb.Loss {
	losses := v.recentLosses(record, now)
	if excess := len(losses) - maxEarlierLosses; excess > 0 {
		return slices.Delete(losses, 1, 1+excess)
	}
	return losses
}
