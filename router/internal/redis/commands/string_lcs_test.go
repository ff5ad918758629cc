package commands_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func lcsGenerator() generator {
	keys := []string{"s1", "s2", "{t}s"}
	others := formsOf("lcs K K; lcs K K idx; lcs K K OPTION...; lcs K K idx OPTION; rpush K a", map[string][]string{
		"K": keys, "OPTION": {"LEN", "idx", "withmatchlen", "withmatchlen", "minmatchlen 2", "minmatchlen -1", "minmatchlen"},
	})
	return generator{keys, func(r *rand.Rand) []string {
		if r.IntN(3) > 0 {
			return others(r)
		}
		value := make([]byte, r.IntN(30))
		for i := range value {
			value[i] = "abc"[r.IntN(3)]
		}
		return []string{"set", keys[r.IntN(len(keys))], string(value)}
	}}
}

func TestLCSRefusesTheSizesThatRedisDoes(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "mset long "+strings.Repeat("ab", 6000)+" short "+strings.Repeat("b", 20), "+OK")
	resptest.Exchange(t, c, "lcs long short len; lcs short long len; lcs long long len", ":20 :20 -ERR")
}
