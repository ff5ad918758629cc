package resp_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// BenchmarkRateLimiter includes the client and the fake store.
func BenchmarkRateLimiter(b *testing.B) {
	const source = `local count = redis.call('INCR', KEYS[1])
		if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
		return {count, redis.call('PTTL', KEYS[1])}`
	_, addr := serve(b, newFakeStore(), nil)
	c := redistest.Dial(b, addr)
	sha := strings.Fields(c.Do("script", "load", source))[1]
	b.ReportAllocs()
	for b.Loop() {
		if got := c.Do("evalsha", sha, "1", "user:1", "86400000"); got[0] != '*' {
			b.Fatal(got)
		}
	}
}
