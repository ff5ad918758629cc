package client

import "github.com/miruvor/miruvor/proto/kvpb"

// refusal is the error message for a write with options that it cannot honour, such as a TTL on an increment. The
// client refuses such a write, because ignoring the option would give a wrong result.
type refusal string

const (
	refuseTTL        refusal = "a TTL must be positive: use Never for no expiry, or Delete to remove the key now"
	refuseConditions refusal = "a write takes one condition, and this one has several: use Txn"
	refuseOnlyWhen   refusal = "only Expire takes OnlyWhen: use IfAbsent, IfPresent, IfVersion or IfValue"
	refuseExpiry     refusal = "only Put and Expire set an expiry: add an ExpireOp, and apply both with Atomically"
	refusePrevious   refusal = "only Put, Delete and Expire take ReturnPrevious: use a Txn that begins with a GetOp"
)

// mistakes describes what is wrong with the options of a write or a comparison.
type mistakes struct {
	refusal  refusal
	version0 bool // the condition never holds, which fails safely
}

// checkMistakes returns an error if the options are unusable, and warns once of a condition on version 0. Call it
// before the request is sent.
func (c *Client) checkMistakes(m mistakes) error {
	if m.refusal != "" {
		return invalid(string(m.refusal))
	}
	if m.version0 && !c.warnedOfVersion0.Swap(true) {
		c.options.Log.Warn("no record has version 0, so the condition never holds: use IfAbsent for a key that does not exist")
	}
	return nil
}

// op wraps a write in an Op. If this kind of write does not support one of the options in o, the Op carries a refusal.
func (o writeOptions) op(w *kvpb.Write) Op {
	setsExpiry := w.GetPut() != nil || w.GetExpire() != nil
	switch {
	case o.when != 0 && w.GetExpire() == nil:
		o.refusal = refuseOnlyWhen
	case !setsExpiry && o.expiry != nil && !o.expiry.GetKeep():
		o.refusal = refuseExpiry
	case o.previous && !setsExpiry && w.GetDelete() == nil:
		o.refusal = refusePrevious
	}
	return Op{write: w, mistakes: o.mistakes}
}
