package dispatch

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// A write waits while its keys are claimed. It is refused when only a tenth (1/claimMarginShare) of its time is left.
// A write that is sent so close to its deadline would often time out with an unknown outcome.
const claimMarginShare = 10

// Claims reports the keys that are claimed by Redis scripts on any router (X18).
//
// A script commits only if the keys that it has read are unchanged. Continuous writes could keep it from ever
// committing. So after conflicts the script claims its keys, and the dispatcher holds back all clients' writes to
// them. A write waits only for the claims that exist when it arrives, so later scripts cannot starve it.
type Claims interface {
	// HasKeys reports whether any key is claimed. It is called for every write, and must be cheap.
	HasKeys() bool
	// OnKey returns a channel for each claim on a key. The channel is closed when that claim ends.
	OnKey(key []byte) []chan struct{}
}

// attemptAfterClaims sends a request that has passed the checks of permissions and load limits. If the request writes
// keys that are currently claimed, it first waits for those claims to end. That wait happens on a new goroutine.
func (f *flight) attemptAfterClaims() {
	ends := f.findClaims()
	if len(ends) == 0 {
		f.attemptWithRoom()
		return
	}
	if !f.waiting {
		if busy := f.joinWaiting(false); busy != nil {
			f.fail(busy)
			return
		}
		f.waiting = true
	}
	f.beginWait(kvpb.Wait_CAUSE_CLAIM)
	go f.awaitClaims(ends) // the new goroutine owns f from here on
}

// findClaims returns a channel for each claim that the write must wait for.
//
// Two kinds of writes never wait:
//   - Writes that the router itself issues, such as a script's commit. The commit would otherwise wait for the
//     script's own claim.
//   - Writes whose earlier attempt has an unknown outcome.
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

// awaitClaims waits for the claims to end, and then continues the write. If a claim is still held shortly before the
// deadline, the write is refused. Sending it despite the claim would cause a conflict, and force the claiming script
// to run again.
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
	f.attemptWithRoom()
}
