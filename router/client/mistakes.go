package client

import "github.com/miruvor/miruvor/proto/kvpb"

// warning is a log message about a call that is valid, but probably loses data by mistake. The client still runs such
// a call, because programs may rely on its documented effect.
type warning string

const (
	warnUnsetTTL warning = "a TTL of 0, or until the zero time, deletes the key after 1 ms: for no expiry, use Never or ExpireAt with the zero time"
	warnLimit    warning = "DeleteRange ignores Limit and deletes the whole range: use DeletePrefix, DeleteBetween or DeleteFrom"
	warnExpiry   warning = "only Put and Expire change an expiry; other writes ignore it"
	warnPrevious warning = "only Put, Delete and Expire obey ReturnPrevious; other writes ignore it"
	warnVersion0 warning = "no record has version 0, so the condition never holds: use IfAbsent for a key that does not exist"
)

// refusal is the error message for a write with options that it cannot honour, such as a TTL on an increment. The
// client refuses such a write, because ignoring the option would give a wrong result.
type refusal string

const (
	refuseConditions refusal = "a write takes one condition, and this one has several: use Txn"
	refuseOnlyWhen   refusal = "only Expire takes OnlyWhen: use IfAbsent, IfPresent, IfVersion or IfValue"
	refuseExpiry     refusal = "only Put and Expire set an expiry: add an ExpireOp, and apply both with Atomically"
)

// mistakes describes what is wrong with the options of a write.
type mistakes struct {
	warning warning
	refusal refusal
}

// checkMistakes returns an error if the options of a write are unusable. If they are only suspicious, it logs a
// warning. Call it before the write is sent.
func (c *Client) checkMistakes(m mistakes) error {
	if m.refusal != "" {
		return invalid(string(m.refusal))
	}
	c.warn(m.warning)
	return nil
}

// warn logs each warning once per client.
func (c *Client) warn(w warning) {
	if w == "" {
		return
	}
	if _, logged := c.warned.LoadOrStore(w, true); !logged {
		c.options.Log.Warn(string(w))
	}
}

// op wraps a write in an Op. If this kind of write does not support one of the options in o, the Op carries a warning
// or an error.
func (o writeOptions) op(w *kvpb.Write) Op {
	setsExpiry := w.GetPut() != nil || w.GetExpire() != nil
	dropsExpiry := !setsExpiry && o.expiry != nil && !o.expiry.GetKeep()
	switch {
	case o.when != 0 && w.GetExpire() == nil:
		o.refusal = refuseOnlyWhen
	// The next two cases handle an expiry on a write that cannot set one. For a delete, or for the expiry Never, a
	// warning is enough. Otherwise refuse the write, because the key would not expire when the caller expects.
	case dropsExpiry && (w.GetDelete() != nil || o.expiry.GetNever()):
		o.warning = warnExpiry
	case dropsExpiry:
		o.refusal = refuseExpiry
	case o.previous && !setsExpiry && w.GetDelete() == nil:
		o.warning = warnPrevious
	}
	return Op{write: w, mistakes: o.mistakes}
}
