// Package failover measures how long shards cannot be written when a store dies
// or is stopped under load.
//
// One prober per shard writes continuously (probe.go). After a kill, the outage lasts until
// the first acknowledged write that began after the exit. For a graceful stop, it is the
// latency of the slowest concurrent write.
//
// It starts its own cluster.
package failover
