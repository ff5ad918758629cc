package client

import (
	"bytes"
	"context"
	"iter"
	"time"
)

const (
	// A scan renews its snapshot or cut at these intervals, as long as the application takes records.
	renewSnapshotEvery = 2 * time.Second
	renewCutEvery      = 30 * time.Second
	// upkeepTimeout bounds a renewal and the release of a snapshot. The application waits for both, and can do without them.
	upkeepTimeout = time.Second
)

// renewing keeps a snapshot or a cut alive while the application takes records from it. Thousands of those can wait in
// gRPC's buffers, so the router may have ended its side of the scan long before.
//
// The renewal is a small read, so every router knows it. It gets the key of the next record, which the caller may read.
// Its failure is ignored: the buffered records are valid, and the next real read reports a loss.
func renewing(ctx context.Context, records iter.Seq2[Record, error], every time.Duration, renew func(context.Context, []byte)) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		renewed := time.Now()
		for record, err := range records {
			if err == nil && time.Since(renewed) >= every {
				brief, cancel := context.WithTimeout(ctx, upkeepTimeout)
				renew(brief, bytes.Clone(record.Key))
				cancel()
				renewed = time.Now()
			}
			if !yield(record, err) {
				return
			}
		}
	}
}
