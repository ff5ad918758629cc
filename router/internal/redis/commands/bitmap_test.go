package commands_test

import (
	"testing"

	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func bitmapGenerator() generator {
	keys := []string{"b1", "b2", "{t}b"}
	return generator{keys, formsOf(`set K VALUE; set K VALUE; get K; hset K f v; del K; getbit K OFFSET; setbit K OFFSET BIT
		bitcount K; bitcount K AT AT; bitcount K AT AT UNIT; bitcount K AT AT UNIT
		bitpos K BIT; bitpos K BIT AT; bitpos K BIT AT AT; bitpos K BIT AT AT UNIT; bitpos K BIT AT AT UNIT
		bitop OPERATOR K K...; bitop not K K
		bitfield K; bitfield K FIELD...; bitfield K FIELD... FIELD...; bitfield K FIELD BAD; bitfield_ro K get TYPE OFFSET; bitfield_ro K FIELD`,
		map[string][]string{
			"K":        keys,
			"VALUE":    {"''", "\x00", "\xff\xff", "\x00\xf0\x01", "foobar", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xfe", "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x10"},
			"AT":       {"0", "1", "2", "5", "9", "17", "70", "1000", "-1", "-2", "-9", "-100"},
			"UNIT":     {"bit", "Bit", "byte"},
			"BIT":      {"0", "0", "0", "1", "1", "1", "2", "x"},
			"OPERATOR": {"and", "OR", "xor", "not", "other"},
			"FIELD":    {"get TYPE OFFSET", "SET TYPE OFFSET N", "incrby TYPE OFFSET N", "overflow sat", "overflow FAIL", "overflow wrap"},
			"BAD":      {"get u64 0", "get i0 0", "get 8 0", "get u8 -1", "get u8 #x", "set u8 0 x", "set u8 0", "overflow other", "other"},
			"TYPE":     {"u1", "i1", "u4", "i5", "u8", "i8", "u16", "i32", "u50"},
			"OFFSET":   {"0", "3", "8", "21", "100", "#0", "#2"},
			"N":        {"0", "1", "-1", "7", "100", "-129", "255", "70000", "-5000000000"},
		})}
}

// Lua cannot hold these numbers, so the random sequences leave them out.
func TestWidestBitFieldsOverflow(t *testing.T) {
	const high, low = "9223372036854775807", "-9223372036854775808"
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "bitfield k set i64 3 "+high+" incrby i64 3 1", "*2 :0 :"+low)
	resptest.Exchange(t, c, "bitfield k overflow sat incrby i64 3 -1 overflow fail incrby i64 3 "+low, "*2 :"+low+" $-1")
	resptest.Exchange(t, c, "bitfield u overflow sat incrby u63 0 "+high+" incrby u63 0 "+high+" incrby u63 0 "+low, "*3 :"+high+" :"+high+" :0")
	resptest.Exchange(t, c, "bitfield k set u8 4294967288 1; bitfield k set u8 4294967289 1; strlen k", "*1 :0 -ERR :536870912")
}

// Valkey accepts this form, and Redis does not.
func TestBITCOUNTWithoutAnEndCountsToTheLastByte(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "set k foobar; bitcount k 0; bitcount k 1; bitcount k -1; bitcount k 6; bitcount k x", "+OK :26 :22 :4 :0 -ERR")
}

// Redis 7.0 looks at the key first.
func TestABadRangeOfBitsIsRefusedWithoutAKey(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "bitcount k x 1; bitcount k -1 -2 other; bitpos k 1 x; bitpos k 1 0 x; bitpos k 1 0 1 bit other", "-ERR -ERR -ERR -ERR -ERR")
}
