package backup

import (
	"context"
	"iter"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Records are strings that come from no backup, such as those that an import has built. As [Contents], they are read
// only to be written, so the caller must have checked them.
type Records iter.Seq2[*kvpb.Record, error]

func (Records) verify(context.Context, *bulk.Progress, func(*kvpb.Record)) error { return nil }

func (r Records) records(context.Context) iter.Seq2[*kvpb.Record, error] {
	return iter.Seq2[*kvpb.Record, error](r)
}
