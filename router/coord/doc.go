// Package coord coordinates processes through Miruvor. It offers a [Mutex] with a fencing number, an [Election], and
// keys that live as long as their process ([Register], [Members]).
//
//	claim, err := coord.NewMutex(kv, "lock/report", coord.Options{}).Lock(ctx)
//	if err != nil {
//		return err
//	}
//	defer claim.Release(ctx)
//	return writeReport(claim.Context(), claim.Fence())
//
// A lock, an election or a registration is one key with a TTL, which a [Claim] renews. If the process dies or is cut
// off, the key expires. The claim's context ends before that, so the holder stops before the next holder starts. A
// paused process cannot stop in time, so protect shared resources with [Claim.Fence] or [Claim.Held].
//
// An outage of the cluster does not expire the key. If it has lasted long enough to end the claim, [Claim.Resume]
// continues that claim.
//
// With [NewFairMutex], waiters form a queue, and each waiter writes a key of its own.
//
// Waiting uses [client.Client.Watch]. docs/guides/coordination.md describes the behaviour in failures.
//
// Each claim, each waiter and each call of [Members] runs one goroutine. The only Miruvor package that coord imports
// is the client.
package coord
