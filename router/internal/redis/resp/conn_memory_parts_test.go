package resp_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

func TestVeryManyTinyPartsAreCharged(t *testing.T) {
	const n = 60_000
	empty := func(words ...string) string { return redistest.Encode(append(words, make([]string, n)...)...) }
	repeated := func(head, tail string) string {
		return redistest.Encode(strings.Fields(head + strings.Repeat(" "+tail, n/4))...)
	}
	for name, commands := range map[string]string{
		"del":      empty("del"),
		"rpush":    empty("rpush", "k"),
		"sadd":     empty("sadd", "k"),
		"hset":     empty("hset", "k"),
		"hmget":    empty("hmget", "k"),
		"xadd":     empty("xadd", "k", "*"),
		"pfadd":    empty("pfadd", "k"),
		"unknown":  empty("unknown"),
		"zadd":     repeated("zadd k", "1 a"),
		"geoadd":   repeated("geoadd k", "1 1 a"),
		"bitfield": repeated("bitfield k", "get u1 0"),
		"multi":    "multi\r\n" + strings.Repeat("ping\r\n", n/4) + "exec\r\n",
		"pipeline": strings.Repeat("get k\r\n", n),
	} {
		t.Run(name, func(t *testing.T) { measureCharges(t, "", commands) })
	}
}
