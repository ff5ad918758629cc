package commands

import (
	"math"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// expiryCommands returns the commands that set and get a key's expiry. A new TTL starts when the shard applies the
// command.
func expiryCommands() []Row {
	const writes, reads, varies = "write fast", "readonly fast", "nondeterministic_output"
	rows := []Row{
		{Name: "expire", Arity: -3, Flags: writes, Since: "1.0.0", Summary: "Set a key's TTL in seconds", Plan: planExpire(1000, false)},
		{Name: "pexpire", Arity: -3, Flags: writes, Since: "2.6.0", Summary: "Set a key's TTL in milliseconds", Plan: planExpire(1, false)},
		{Name: "expireat", Arity: -3, Flags: writes, Since: "1.2.0", Summary: "Let a key expire at a Unix time in seconds", Plan: planExpire(1000, true)},
		{Name: "pexpireat", Arity: -3, Flags: writes, Since: "2.6.0", Summary: "Let a key expire at a Unix time in milliseconds", Plan: planExpire(1, true)},
		{Name: "persist", Arity: 2, Flags: writes, Since: "2.2.0", Summary: "Remove a key's expiry", Plan: planPersist},
		{Name: "ttl", Arity: 2, Flags: reads, Tips: varies, Since: "1.0.0", Summary: "Get a key's TTL in seconds", Plan: planTTL(1000), ReadsTTL: true},
		{Name: "pttl", Arity: 2, Flags: reads, Tips: varies, Since: "2.6.0", Summary: "Get a key's TTL in milliseconds", Plan: planTTL(1), ReadsTTL: true},
		{Name: "expiretime", Arity: 2, Flags: reads, Since: "7.0.0", Summary: "Get the Unix time in seconds at which a key expires", Plan: planExpireTime(1000)},
		{Name: "pexpiretime", Arity: 2, Flags: reads, Since: "7.0.0", Summary: "Get the Unix time in milliseconds at which a key expires", Plan: planExpireTime(1)},
	}
	for i := range rows {
		row := &rows[i]
		row.Keys = OneKey
		row.Group = "generic"
		row.Categories = "keyspace"
		row.Complexity = "O(1)"
	}
	return rows
}

// planExpire plans the EXPIRE family. "unit" is 1000 if the command takes seconds, and 1 for milliseconds. "absolute"
// is true if the command takes a Unix time instead of a TTL.
func planExpire(unit int64, absolute bool) func(*Planner, [][]byte) Reply {
	return func(p *Planner, args [][]byte) Reply {
		when, errText := parseWhen(args[3:])
		if errText != "" {
			return Fails(errText)
		}
		expiry, errText := parseDeadline(p.Name, args[2], unit, absolute)
		if errText != "" {
			return Fails(errText)
		}
		p.write(&write.Write{Op: shardcmd.Expire, Key: args[1], Expiry: expiry, When: when})
		return replyWhetherApplied
	}
}

// parseDeadline reads the time argument of the EXPIRE family. A time in the past is valid, and deletes the key.
func parseDeadline(name string, arg []byte, unit int64, absolute bool) (*kvpb.Expiry, string) {
	n, ok := wire.ParseInt(arg)
	switch {
	case !ok:
		return nil, ErrNotInteger
	case n > math.MaxInt64/unit || n < math.MinInt64/unit:
		return nil, errExpireTime(name)
	}
	n *= unit
	switch {
	case !absolute && n > math.MaxInt64-time.Now().UnixMilli():
		return nil, errExpireTime(name)
	case !absolute && n > 0:
		return within(n), ""
	case !absolute:
		return at(1), "" // The TTL is zero or negative. Return a time in the distant past, which deletes the key.
	}
	return at(max(n, 1)), ""
}

// parseWhen reads NX, XX, GT and LT.
func parseWhen(args [][]byte) (kvpb.ExpireWhen, string) {
	given := map[string]bool{}
	for _, a := range args {
		switch option := wire.Lower(a); option {
		case "nx", "xx", "gt", "lt":
			given[option] = true
		default:
			return 0, "ERR Unsupported option " + Shown(a, len(a))
		}
	}
	switch {
	case given["nx"] && len(given) > 1:
		return 0, "ERR NX and XX, GT or LT options at the same time are not compatible"
	case given["gt"] && given["lt"]:
		return 0, "ERR GT and LT options at the same time are not compatible"
	case given["nx"]:
		return kvpb.ExpireWhen_EXPIRE_WHEN_HAS_NONE, ""
	case given["gt"]: // XX changes nothing: GT never matches a key without an expiry
		return kvpb.ExpireWhen_EXPIRE_WHEN_LATER, ""
	case given["lt"] && given["xx"]:
		return kvpb.ExpireWhen_EXPIRE_WHEN_CUT_SHORT, ""
	case given["lt"]:
		return kvpb.ExpireWhen_EXPIRE_WHEN_SOONER, ""
	case given["xx"]:
		return kvpb.ExpireWhen_EXPIRE_WHEN_HAS_ONE, ""
	}
	return kvpb.ExpireWhen_EXPIRE_WHEN_UNSPECIFIED, ""
}

func planPersist(p *Planner, args [][]byte) Reply {
	p.write(&write.Write{Op: shardcmd.Expire, Key: args[1], Expiry: never(), When: kvpb.ExpireWhen_EXPIRE_WHEN_HAS_ONE})
	return replyWhetherApplied
}

const (
	// Replies of the TTL family for a missing key and for a key without expiry.
	noKey    = -2
	noExpiry = -1
)

func planTTL(unit int64) func(*Planner, [][]byte) Reply {
	return planMoment(unit, func(r *kvpb.GetResponse) uint64 { return r.TtlMs })
}

func planExpireTime(unit int64) func(*Planner, [][]byte) Reply {
	return planMoment(unit, func(r *kvpb.GetResponse) uint64 { return r.ExpiryMs })
}

// planMoment plans TTL, PTTL, EXPIRETIME or PEXPIRETIME. The callback returns the key's TTL or expiry time in
// milliseconds. "unit" is 1000 for a reply in seconds, and 1 for milliseconds. The reply is rounded to the nearest
// unit, as in Redis.
func planMoment(unit int64, of func(*kvpb.GetResponse) uint64) func(*Planner, [][]byte) Reply {
	return func(p *Planner, args [][]byte) Reply {
		p.Head(args[1])
		return onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
			switch r := responses[0].GetGet(); {
			case !r.GetFound():
				w.Int(noKey)
			case r.ExpiryMs == 0:
				w.Int(noExpiry)
			default:
				w.Int((int64(of(r)) + unit/2) / unit)
			}
		})
	}
}
