package commands

import (
	"math"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	shardcmd "github.com/miruvor/miruvor/shard/command"
)

// setOptions holds the options of SET and GETEX.
type setOptions struct {
	condition *kvpb.Condition
	test      string // the option that gave the condition, such as "nx"
	get       bool
	expiry    *kvpb.Expiry // nil if the command has no expiry option
	// badExpiry is the error reply if the given time is invalid.
	badExpiry string

	option string // the option that sets the expiry, such as "ex"
	time   []byte // the argument of the expiry option
}

func parseSet(name string, args [][]byte) (setOptions, string) {
	o := setOptions{}
	for i := 0; i < len(args); i++ {
		switch option := wire.Lower(args[i]); option {
		case "nx", "xx":
			if o.test != "" && o.test != option {
				return o, ErrSyntax
			}
			o.test = option
			o.condition = present()
			if option == "nx" {
				o.condition = absent()
			}
		case "ifeq", "ifne":
			i++
			if i == len(args) || (o.test != "" && o.test != option) {
				return o, ErrSyntax
			}
			o.test = option
			o.condition = equal(args[i])
		case "get":
			o.get = true
		default:
			used := o.takeExpiry(option, args[i+1:], "keepttl")
			if used < 0 {
				return o, ErrSyntax
			}
			i += used
		}
	}
	o.readExpiry(name)
	if o.badExpiry != "" {
		return o, o.badExpiry
	}
	return o, ""
}

func parseGetEx(name string, args [][]byte) (setOptions, string) {
	o, ok := takeGetExOptions(args)
	if !ok {
		return o, ErrSyntax
	}
	o.readExpiry(name)
	return o, ""
}

// takeGetExOptions consumes the options of GETEX or HGETEX, and reports whether their syntax is right.
func takeGetExOptions(args [][]byte) (o setOptions, ok bool) {
	for i := 0; i < len(args); i++ {
		used := o.takeExpiry(wire.Lower(args[i]), args[i+1:], "persist")
		if used < 0 {
			return o, false
		}
		i += used
	}
	return o, true
}

// takeExpiry parses an expiry option such as EX. It returns how many arguments it has consumed from "rest", or -1 if
// the option is not allowed. If an option is repeated, the last value wins, as in Redis.
//
// Each command also has one expiry option without an argument, such as KEEPTTL for SET. Pass its name as "bare".
func (o *setOptions) takeExpiry(option string, rest [][]byte, bare string) int {
	if o.option != "" && o.option != option {
		return -1
	}
	switch option {
	case bare:
		o.option = option
		return 0
	case "ex", "px", "exat", "pxat":
		if len(rest) == 0 {
			return -1
		}
		o.option, o.time = option, rest[0]
		return 1
	}
	return -1
}

// readExpiry parses the option that takeExpiry has consumed. It sets o.expiry, or o.badExpiry if the time is invalid.
func (o *setOptions) readExpiry(name string) {
	switch o.option {
	case "keepttl":
		o.expiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	case "persist":
		o.expiry = never()
	case "ex":
		o.expiry, o.badExpiry = parseTTL(name, o.time, 1000)
	case "px":
		o.expiry, o.badExpiry = parseTTL(name, o.time, 1)
	case "exat":
		o.expiry, o.badExpiry = parseTime(name, o.time, 1000)
	case "pxat":
		o.expiry, o.badExpiry = parseTime(name, o.time, 1)
	}
}

func never() *kvpb.Expiry { return &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}} }

func at(ms int64) *kvpb.Expiry {
	return &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: uint64(min(ms, shardcmd.MaxTime))}}
}

func within(ms int64) *kvpb.Expiry {
	return &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: uint64(min(ms, shardcmd.MaxTime))}}
}

// parseTTL parses a TTL. "unit" is 1000 for seconds, and 1 for milliseconds. The resulting expiry time, in Unix
// milliseconds, must fit in an int64.
func parseTTL(name string, arg []byte, unit int64) (*kvpb.Expiry, string) {
	ms, errText := parsePositive(name, arg, unit)
	if errText == "" && ms > math.MaxInt64-time.Now().UnixMilli() {
		errText = errExpireTime(name)
	}
	return within(ms), errText
}

// parseTime parses a Unix time. "unit" is 1000 for seconds, and 1 for milliseconds.
func parseTime(name string, arg []byte, unit int64) (*kvpb.Expiry, string) {
	ms, errText := parsePositive(name, arg, unit)
	return at(ms), errText
}

func parsePositive(name string, arg []byte, unit int64) (ms int64, errText string) {
	n, ok := wire.ParseInt(arg)
	switch {
	case !ok:
		return 0, ErrNotInteger
	case n <= 0 || n > math.MaxInt64/unit:
		return 0, errExpireTime(name)
	}
	return n * unit, ""
}
