package dispatch

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// claimMarginShare ends a write's wait for claims when 1/claimMarginShare of its time is left. A write that was
// sent later would often end with an unknown outcome.
const claimMarginShare = 10

// Claims tells which keys the Redis scripts of all routers have claimed (X18).
//
// A script commits only if no key that it has read has changed, so a stream of writes could defeat it forever.
// After conflicts it therefore claims its keys, and clients' writes to them wait here, whatever their protocol.
// A write waits only for the claims that exist when it arrives, so a stream of scripts cannot starve it either.
type Claims interface {
	// HasKeys reports whether any key is claimed. It is called for every write, and must be cheap.
	HasKeys() bool
	// OnKey returns a channel for each claim on a key. The channel is closed when that claim ends.
	OnKey(key []byte) []chan struct{}
}

// attemptAfterClaims continues an admitted and authorized flight, once the claims on the keys that it writes have ended.
func (f *flight) attemptAfterClaims() {
	ends := f.findClaims()
	if len(ends) == 0 {
		f.attemptWithPermit()
		return
	}
	if !f.waiting {
		if busy := f.dispatcher.admission.beginWait(f.ctx, false); busy != nil {
			f.fail(busy)
			return
		}
		f.waiting = true
	}
	go f.awaitClaims(ends) // the flight now belongs to another goroutine
}

// findClaims returns a channel for each claim that the flight must wait for. The channel is closed when the claim
// ends. The router's own writes never wait, because one of them is the commit of the claiming script. A write whose
// earlier attempt has an unknown outcome does not wait either.
func (f *flight) findClaims() (ends []chan struct{}) {
	claims := f.dispatcher.claims
	if !f.attempts.Writes() || claims == nil || !claims.HasKeys() || f.attempts.Doubt != nil {
		return nil
	}
	if _, isClient := f.caller.User(); !isClient {
		return nil
	}
	for _, key := range writtenKeys(f.req) {
		for _, ended := range claims.OnKey(key) {
			if !slices.Contains(ends, ended) {
				ends = append(ends, ended)
			}
		}
	}
	return ends
}

// writtenKeys returns the keys that a write, a batch or a Txn may change. For a range deletion it returns no keys.
func writtenKeys(r *kvpb.Request) (keys [][]byte) {
	if key := write.Of(r).Key; key != nil {
		return [][]byte{key}
	}
	for _, w := range r.GetBatchWrite().GetWrites() {
		keys = append(keys, write.Of(w).Key)
	}
	if txn := request.TxnOf(r); txn != nil {
		for key, written := range write.TxnKeys(txn) {
			if written {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// awaitClaims waits for the claims to end, and then continues the write. If the deadline comes close first, the write
// is refused. Sending the write would force the claiming script to run again.
func (f *flight) awaitClaims(ends []chan struct{}) {
	left := time.Until(f.deadline)
	late := time.After(left - left/claimMarginShare)
	for _, ended := range ends {
		select {
		case <-ended:
		case <-f.ctx.Done():
			f.fail(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the client canceled the request"))
			return
		case <-late:
			busy := kvpb.Detail(kvpb.Reason_REASON_BUSY, "a Redis script or transaction has held a key of this write for %v; "+
				"nothing was written: try again, or shorten the script", time.Since(f.began).Round(time.Millisecond))
			busy.RetryAfterMs = SlowRetryMS
			f.fail(busy)
			return
		}
	}
	f.attemptWithPermit()
}
