package meta

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
)

// WeightScale is etcd's record of what the weights of stores mean. The type of the same name in pd/cluster explains
// it.
type WeightScale struct {
	UnitBytes uint64                    `json:"unit_bytes"`
	Earlier   map[ident.StoreID]float64 `json:"earlier,omitempty"`
}

// ReadWeightScale returns the stored scale, which is zero if there is none.
func (t *Term) ReadWeightScale(ctx context.Context) (scale WeightScale, err error) {
	err = t.readJSON(ctx, weightScaleKey, &scale)
	return scale, err
}

// WriteWeightScale stores the scale.
func (t *Term) WriteWeightScale(ctx context.Context, scale WeightScale) error {
	return t.writeJSON(ctx, weightScaleKey, scale)
}
