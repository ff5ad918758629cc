package pd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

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
