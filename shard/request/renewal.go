package request

import "github.com/miruvor/miruvor/proto/kvpb"

// IsRenewal reports whether a request has the form in which clients renew a lock, an election or a registration: it restarts the
// TTL of one key, if that still has its owner's value or version.
func IsRenewal(r *kvpb.Request) bool {
	e := r.GetExpire()
	if e.GetExpiry().GetTtlMs() == 0 || e.ReturnPrevious {
		return false
	}
	_, byValue := e.Condition.GetIs().(*kvpb.Condition_Value)
	return byValue || e.Condition.GetVersion() != 0
}
