package backup

import (
	"context"
	"iter"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Contents are what a restore writes: one backup (Manifest.In), or a Point of a chain.
type Contents interface {
	// verify reads everything, and notes some keys of collections.
	verify(ctx context.Context, done *bulk.Progress, probes *bulk.Probes) error
	recordSource
}

type recordSource interface {
	// records stops at the first error. The pieces of a collection follow each other.
	records(ctx context.Context) iter.Seq2[*kvpb.Record, error]
}

// In returns the contents of the backup at a location.
func (m Manifest) In(at Location) Contents { return fullBackup{m, at} }

type fullBackup struct {
	manifest Manifest
	at       Location
}

func (b fullBackup) verify(ctx context.Context, done *bulk.Progress, probes *bulk.Probes) error {
	return b.manifest.verify(ctx, b.at, done, probes)
}

func (b fullBackup) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return b.manifest.records(ctx, b.at)
}
