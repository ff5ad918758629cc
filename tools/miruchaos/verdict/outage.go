package verdict

import (
	"fmt"
	"time"
)

// reconnectTakes is the longest pause between a client's attempts to reconnect. Its requests may therefore keep
// failing for this long after the cluster has recovered.
const reconnectTakes = 3 * time.Second

// Outage checks that `cluster health` notices when requests fail. The test sends one request after another. Once they
// have been failing for the duration Limit, `cluster health` must not say "healthy".
//
// Saying "healthy" counts as wrong only if a request that begins afterwards fails too. This avoids false alarms when
// an outage has just ended, or when the whole machine was paused.
type Outage struct {
	Limit time.Duration
	// Longest is the longest time from the start of an attempt to the next success.
	Longest time.Duration

	since time.Time // when the first of the failed attempts began; zero after a success
	// healthyAt is when `cluster health` first said "healthy" although requests had been failing for at least
	// o.Limit.
	healthyAt   time.Time
	lastSuccess time.Time // when the last successful attempt began
	lastFailure time.Time // when the last failed attempt began
	cause       error
}

// Healthy records that cluster health said "healthy", with the times of the request and of its response.
func (o *Outage) Healthy(asked, answered time.Time) {
	if o.Ongoing() && asked.Sub(o.since) >= o.Limit && o.healthyAt.IsZero() {
		o.healthyAt = answered
	}
}

// Ongoing reports whether the latest attempt has failed.
func (o *Outage) Ongoing() bool { return !o.since.IsZero() }

// Attempt records the result of one request that tests availability. It returns an error if the result proves that
// `cluster health` wrongly said "healthy".
func (o *Outage) Attempt(began, ended time.Time, result error) error {
	if o.since.IsZero() {
		o.since = began
	}
	o.Longest = max(o.Longest, ended.Sub(o.since))
	if result == nil {
		o.since, o.healthyAt = time.Time{}, time.Time{}
		o.lastSuccess = began
		return nil
	}
	o.lastFailure, o.cause = began, result
	if o.healthyAt.IsZero() || began.Before(o.healthyAt) || ended.Sub(o.healthyAt) < reconnectTakes {
		return nil
	}
	return fmt.Errorf("health said \"healthy\" after they had failed for %v, and they went on failing: %w",
		o.healthyAt.Sub(o.since).Round(time.Second), result)
}

// ServedSince reports whether any request that began after the given time has succeeded. It returns an error if none
// has, and requests were still failing o.Limit after that time.
func (o *Outage) ServedSince(moment time.Time) (bool, error) {
	if o.lastSuccess.After(moment) {
		return true, nil
	}
	if o.lastFailure.Sub(moment) >= o.Limit {
		return false, fmt.Errorf("they failed for over %v: %w", o.Limit, o.cause)
	}
	return false, nil
}
