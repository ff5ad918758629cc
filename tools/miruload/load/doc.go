// Package load puts a workload on a key-value system, and measures throughput, latency and CPU time.
//
//	Config     what to do
//	Fill       write the keys that are to be there
//	Run        callers, a warm-up, a measured window
//	Clean      delete the keys under a prefix from NewPrefix
//	schedule   when the next operation is due: closed or open loop
//	recorder   latencies and errors, striped, taken once per interval
//	ledger     what was acknowledged, to check every read against
//
// A caller is a goroutine that sends one operation at a time. In a closed loop, it sends the next operation as soon
// as the previous one is answered, so a slow system gets fewer operations. In an open loop, operations are scheduled
// at a constant rate, and latency counts from the scheduled time. A stall then shows in the latency of every
// operation that it has delayed, which avoids coordinated omission.
//
// Each caller has its own generator of operations. Results go into several buffers (stripes), each of which is locked
// only while one result is added. No goroutine outlives Run.
package load
