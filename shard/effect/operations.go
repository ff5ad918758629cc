package effect

import (
	"math"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// action is what an operation does to its key.
type action uint8

const (
	reject  action = iota // the write is not applied
	succeed               // the write counts as applied, but returns no version, as for a Delete of an absent key
	remove
	store
)

// operate computes the record that results from a write. "before" is the old record, or nil for an absent key. The
// operation's result or refusal goes into *out.
func operate(c *command.Command, before *keys.Record, now uint64, out *Outcome) (keys.Record, action) {
	var r keys.Record
	exists := before != nil
	if exists {
		r = *before
	}
	switch c.Kind {
	case command.Put:
		r = keys.Record{Value: c.Value, Expiry: r.Expiry, IsLease: c.Expiry.IsLease} // Put stores a string, even over a collection
		r.Expiry, out.Refusal = expiryOf(&c.Expiry, r.Expiry, now)
	case command.Delete:
		if !exists {
			return r, succeed
		}
		return r, remove
	case command.Expire:
		return expire(c, before, now, out)
	case command.Increment:
		r.Value, out.Sum, out.Refusal = addInteger(r.Value, exists, c.Number)
	case command.IncrementFloat:
		r.Value, out.Refusal = addFloat(r.Value, exists, c.Value)
		out.FloatSum = string(r.Value)
	default:
		out.Refusal = Unsupported
	}
	if out.Refusal != 0 {
		return r, reject
	}
	return r, store
}

// expire replaces the expiry of a record, if the condition c.When holds.
func expire(c *command.Command, before *keys.Record, now uint64, out *Outcome) (keys.Record, action) {
	if before == nil {
		return keys.Record{}, reject
	}
	r := *before
	r.IsLease, r.Extensions = c.Expiry.IsLease && !r.IsCollection(), 0
	r.Expiry, out.Refusal = expiryOf(&c.Expiry, before.Expiry, now)
	allowed, known := allows(c.When, before.Expiry, r.Expiry)
	if !known {
		out.Refusal = Unsupported
	}
	if !allowed || out.Refusal != 0 {
		out.Expiry = before.Expiry
		return r, reject
	}
	return r, store
}

// expiryOf returns the time at which a key expires after a write, or 0 for never. "before" is the key's old expiry.
func expiryOf(e *command.Expiry, before, now uint64) (uint64, Refusal) {
	switch e.Lifetime {
	case command.Forever:
		return 0, 0
	case command.For:
		return now + min(e.Ms, math.MaxUint64-now), 0
	case command.Until:
		return max(1, e.Ms), 0
	case command.AsBefore:
		return before, 0
	}
	return 0, Unsupported
}

// allows reports whether the condition w, such as the NX or GT option of EXPIRE, permits replacing the current expiry
// with the requested one. The second result is false for an unknown condition.
func allows(w command.When, current, requested uint64) (allowed, known bool) {
	// An expiry of 0 means never. Subtracting 1 wraps it to the largest number, so that it compares as the latest
	// time.
	currentEnd, requestedEnd := current-1, requested-1
	switch w {
	case command.Always:
		return true, true
	case command.IfForever:
		return current == 0, true
	case command.IfHasTTL:
		return current != 0, true
	case command.IfLater:
		return requestedEnd > currentEnd, true
	case command.IfSooner:
		return requestedEnd < currentEnd, true
	case command.IfExpiresSooner:
		return current != 0 && requestedEnd < currentEnd, true
	}
	return false, false
}
