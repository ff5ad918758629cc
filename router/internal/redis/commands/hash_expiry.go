package commands

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// fieldExpiryCommands returns the commands that set and get the expiry of hash fields. They have the syntax of Redis
// 7.4.
func fieldExpiryCommands() []Row {
	const writes, reads, since, cost = "write fast", "readonly fast", "7.4.0", "O(log N) for each field"
	row := rowsOf("hash")
	return []Row{
		row("hexpire", -6, writes, since, cost, "Set the TTL of fields in seconds", planHExpire(1000, 0)),
		row("hpexpire", -6, writes, since, cost, "Set the TTL of fields in milliseconds", planHExpire(1, 0)),
		row("hexpireat", -6, writes, since, cost, "Let fields expire at a Unix time in seconds", planHExpire(1000, collection.ExpireAt)),
		row("hpexpireat", -6, writes, since, cost, "Let fields expire at a Unix time in milliseconds", planHExpire(1, collection.ExpireAt)),
		row("hpersist", -5, writes, since, cost, "Remove the expiry of fields", planOnFields(collection.HPersist, 1)),
		row("httl", -5, reads, since, cost, "Get the TTL of fields in seconds", planOnFields(collection.HPTTL, 1000)),
		row("hpttl", -5, reads, since, cost, "Get the TTL of fields in milliseconds", planOnFields(collection.HPTTL, 1)),
		row("hexpiretime", -5, reads, since, cost, "Get the Unix time in seconds at which fields expire", planOnFields(collection.HPExpiresAt, 1000)),
		row("hpexpiretime", -5, reads, since, cost, "Get the Unix time in milliseconds at which fields expire", planOnFields(collection.HPExpiresAt, 1)),
	}
}

var fieldConditions = map[string]uint32{"nx": collection.ExpireNX, "xx": collection.ExpireXX, "gt": collection.ExpireGT, "lt": collection.ExpireLT}

// planHExpire plans the HEXPIRE family. "unit" is 1000 if the command takes seconds, and 1 for milliseconds.
func planHExpire(unit int64, flags uint32) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		latest := int64(collection.MaxFieldExpiry)
		if flags&collection.ExpireAt == 0 {
			latest -= time.Now().UnixMilli()
		}
		n, ok := wire.ParseInt(args[2])
		switch {
		case !ok:
			return Fails(ErrNotInteger)
		case n < 0:
			return Fails("ERR invalid expire time, must be >= 0")
		case n > latest/unit:
			return Fails(errExpireTime(p.Name))
		}
		condition, rest := fieldConditions[wire.Lower(args[3])], args[3:]
		if condition != 0 {
			rest = rest[1:]
		} else if _, trailing := cutTrailingOptions(rest[1:], 1); len(trailing) == 1 {
			if condition = fieldConditions[wire.Lower(trailing[0])]; condition != 0 {
				rest = rest[:len(rest)-1]
			}
		}
		fields, errText := parseFields(rest, "ERR Parameter `numFields` should be greater than 0")
		if errText != "" {
			return Fails(errText)
		}
		return p.op(args[1], collection.Op{Code: collection.HExpire, Flags: flags | condition, Ints: []int64{n * unit}, Args: fields})
	}
}

// planOnFields plans a command, such as HTTL, that takes only a key and a list of fields. "unit" is 1000 for a reply
// in seconds, and 1 for milliseconds. The times in the reply are rounded up, as in Redis.
func planOnFields(code collection.Code, unit int64) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		fields, errText := parseFields(args[2:], "ERR Number of fields must be a positive integer")
		if errText != "" {
			return Fails(errText)
		}
		p.op(args[1], collection.Op{Code: code, Args: fields})
		return onOp(func(w *wire.Writer, times collection.Value) {
			w.Array(len(times.Items))
			for _, t := range times.Items {
				if t.Int > 0 {
					t.Int = (t.Int + unit - 1) / unit
				}
				w.Int(t.Int)
			}
		})
	}
}

// parseFields reads the word FIELDS, a count, and that many fields. args must have at least two elements.
func parseFields(args [][]byte, errCount string) (fields [][]byte, errText string) {
	n, ok := wire.ParseInt(args[1])
	switch {
	case wire.Lower(args[0]) != "fields":
		return nil, "ERR Mandatory argument FIELDS is missing or not at the right position"
	case !ok || n < 1:
		return nil, errCount
	case n != int64(len(args)-2):
		return nil, "ERR The `numfields` parameter must match the number of arguments"
	}
	return args[2:], ""
}
