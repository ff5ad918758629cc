package pd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
)

// storeDueWeightScale stores the scale of the weights once every store that is not down has reported its disk.
func (c *coordinator) storeDueWeightScale(ctx context.Context) error {
	awaited := func(s cluster.StoreInfo) bool { return s.Absent && s.CapacityBytes == 0 && !s.Gone() }
	if slices.ContainsFunc(c.placing.survey.Stores, awaited) {
		return nil
	}
	return c.storeWeightScale(ctx)
}

// storeWeightScale makes the present [cluster.WeightScale] permanent, unless etcd has one or it has no unit yet.
func (c *coordinator) storeWeightScale(ctx context.Context) error {
	survey := c.placing.survey
	scale := survey.WeightScale.Or(survey.Stores)
	if !survey.Settled || survey.WeightScale.UnitBytes > 0 || scale.UnitBytes == 0 {
		return nil
	}
	if err := c.metaTerm.WriteWeightScale(ctx, meta.WeightScale(scale)); err != nil {
		c.stale = true // the write may have taken effect, so read etcd again
		return err
	}
	c.withView(func(v *cluster.View) { v.SetWeightScale(scale) })
	c.updateSurvey(time.Now())
	c.log.Info("the unit of the stores' weights is fixed", "bytes", scale.UnitBytes)
	return nil
}

func (c *coordinator) weigh(info *cluster.StoreInfo, weight float64) ([]string, func(*metapb.Store) error, error) {
	survey := c.placing.survey
	was := survey.WeightScale.Weigh(survey.Stores)[survey.Place(info.ID)].Replicas
	if most := max(maxWeight, was); !(weight >= 0 && weight <= most) {
		return nil, nil, meta.Refuse("weight %v: choose 0 (excludes the store) to %v", weight, most)
	}
	statement := fmt.Sprintf("store %v gets the weight %v (was %v)", info.ID, weight, was)
	if unit := survey.WeightScale.Or(survey.Stores).UnitBytes; unit > 0 && weight > 0 {
		statement += ", and so the replicas of a store with a disk of " + humanize.IBytes(uint64(weight*float64(unit)))
	}
	return []string{statement}, func(s *metapb.Store) error {
		s.Weight = &weight
		return nil
	}, nil
}

func resetWeight(info *cluster.StoreInfo) ([]string, func(*metapb.Store) error) {
	return []string{fmt.Sprintf("the weight of store %v follows the size of its disk", info.ID)}, func(s *metapb.Store) error {
		s.Weight = nil
		return nil
	}
}

// weighLeaders sets a store's weight for leaders, for so many milliseconds or without an end.
func (c *coordinator) weighLeaders(info *cluster.StoreInfo, weight float64, forMs uint64) ([]string, func(*metapb.Store) error, error) {
	var present level.Level
	c.withView(func(v *cluster.View) { present = v.Level() })
	switch {
	case info.State == metapb.StoreState_STORE_STATE_REMOVED:
		return nil, nil, meta.Refuse("store %v was removed", info.ID)
	case !(weight >= 0 && weight <= maxWeight):
		return nil, nil, meta.Refuse("weight %v for leaders: choose 0 (keeps them off the store) to %v", weight, maxWeight)
	case weight > 0 && info.Weight == 0:
		return nil, nil, meta.Refuse("store %v has the weight 0, so it gets no leaders: first run `miructl store weight %v auto`", info.ID, info.ID)
	case forMs > uint64(maxLeaderWeightLife.Milliseconds()):
		return nil, nil, meta.Refuse("a weight for leaders lasts for at most a year: choose less, or set it without an end")
	case present < level.LeaderWeights:
		return nil, nil, meta.Refuse("a weight for leaders needs feature level %d, and the cluster is at %d: finish the upgrade first",
			level.LeaderWeights, present)
	}
	life, untilMs := time.Duration(forMs)*time.Millisecond, int64(0)
	statement := fmt.Sprintf("store %v gets the weight %v for leaders", info.ID, weight)
	if life > 0 {
		statement += " for " + life.String()
		untilMs = c.placing.survey.At.Add(life).UnixMilli()
	}
	statement += fmt.Sprintf(", and keeps its replicas; `miructl store weight %v --leaders auto` ends that", info.ID)
	return []string{statement}, func(s *metapb.Store) error {
		s.LeaderWeight, s.LeaderWeightUntilMs = &weight, untilMs
		return nil
	}, nil
}

func resetLeaderWeight(info *cluster.StoreInfo) ([]string, func(*metapb.Store) error) {
	return []string{fmt.Sprintf("store %v gets its usual share of the leaders", info.ID)}, func(s *metapb.Store) error {
		s.LeaderWeight, s.LeaderWeightUntilMs = nil, 0
		return nil
	}
}
