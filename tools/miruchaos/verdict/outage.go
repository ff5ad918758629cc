package verdict

import (
	"fmt"
	"time"
)

// reconnectTakes is the longest pause between two attempts to connect. A cluster can be healthy
// for that long before a client notices.
const reconnectTakes = 3 * time.Second

// Outage compares what cluster health says with the results of a request that is repeated, one attempt at a time.
// Health must not say "healthy" once the request has been failing for the duration Limit.
//
// An answer "healthy" counts as wrong only if an attempt that began after that answer fails too. So neither the end
// of an outage nor a pause of the whole machine raises an alarm.
type Outage struct {
	Limit time.Duration
	// Longest is the longest time from the start of an attempt to the next success.
	Longest time.Duration

	since       time.Time // when the first of the failed attempts began; zero after a success
	healthyAt   time.Time // when health first said "healthy" after the request had failed for Limit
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

// Attempt records the result of one attempt. It returns an error if the result proves that cluster health wrongly
// said "healthy".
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

// ServedSince reports whether an attempt that began after the given time has succeeded. If not, it returns an error
// once an attempt that began at least o.Limit after that time has failed.
func (o *Outage) ServedSince(moment time.Time) (bool, error) {
	if o.lastSuccess.After(moment) {
		return true, nil
	}
	if o.lastFailure.Sub(moment) >= o.Limit {
		return false, fmt.Errorf("they failed for over %v: %w", o.Limit, o.cause)
	}
	return false, nil
}
