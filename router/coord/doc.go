// Package coord coordinates processes through Miruvor: a [Mutex] with a fencing number, an
// [Election], and keys that live as long as their process ([Register], [Members]).
//
//	claim, err := coord.NewMutex(kv, "lock/report", coord.Options{}).Lock(ctx)
//	if err != nil {
//		return err
//	}
//	defer claim.Release(ctx)
//	return writeReport(claim.Context(), claim.Fence())
//
// Each of them is one key with a TTL, which a [Claim] renews. If the process dies or is cut off,
// the key expires. The claim's context ends before that, so the holder stops before the next one
// starts. A process that is paused cannot stop in time: protect shared resources with
// [Claim.Fence] or [Claim.Held].
//
// The waiters of [NewFairMutex] form a queue, with one more key each.
//
// Waiting uses [client.Client.Watch], which needs feature level 5. docs/guides/coordination.md
// describes the behaviour in failures.
//
// A claim runs one goroutine until it ends, and so do a waiter and [Members]. Of Miruvor, the package
// imports only the client.
package coord
