// Package load puts a workload on a store and measures what happens.
//
//	Config     what to do
//	Fill       write the keys that are to be there
//	Run        callers, a warm-up, a measured window
//	schedule   when the next operation is due: closed or open loop
//	recorder   latencies and errors, striped, taken once per interval
//	ledger     what was acknowledged, to check every read against
//
// In a closed loop each caller sends its next operation when the last one was
// answered, so that a slow store is asked less. In an open loop operations are
// due at a constant rate whatever the store does, and their latency counts from
// the moment they were due: a pause of the store is felt by every operation
// that it kept waiting (coordinated omission is corrected).
//
// A caller is a goroutine that owns its generator. The recorder's stripes have
// a lock each, held for one addition. Everything ends with Run.
package load
