package failover

import (
	"context"
	"time"
)

// Outages sums up how long shards could not be written.
type Outages struct {
	Count         int
	P50, P99, Max time.Duration
	Errors        int64 // that the probers saw
}

// Measure is Run with figures instead of a report.
func Measure(ctx context.Context, c Config) (Outages, error) {
	r, err := runRounds(ctx, c)
	if err != nil {
		return Outages{}, err
	}
	all := r.sorted()
	o := Outages{Count: len(all), P50: at(all, 0.5), P99: at(all, 0.99), Max: at(all, 1)}
	for _, one := range r.rounds {
		o.Errors += one.failures()
	}
	return o, nil
}
