package commands_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// Replies that are random are compared where the count leaves no choice.
func hashGenerator() generator {
	keys := []string{"h1", "h2", "{t}h"}
	return generator{keys, formsOf(`hset K PAIR...; hset K PAIR...; hset K PAIR...; hmset K PAIR...; hset K PAIR F; hmset K F
		hsetnx K PAIR; hdel K F...; hget K F; hmget K F...; hexists K F; hstrlen K F; hlen K; hkeys K; hvals K; hgetall K
		hincrby K F V; hincrby K F V; hincrbyfloat K F V; hincrbyfloat K F V
		hrandfield K COUNT; hrandfield K COUNT WITHVALUES; hrandfield K 1 other; hrandfield nokey; hrandfield nokey -3
		hscan K 0; hscan K 0 OPTION...; hscan K 0 type string; hscan K 0 match; hscan K x`, map[string][]string{
		"K": keys, "PAIR": {"F V"},
		"F":      {"a", "b", "c", "ab", "''", "10", "\x00\xff"},
		"V":      {"1", "-7", "12", "0.5", "2.5e2", "007", "word", "''", "nan"},
		"COUNT":  {"0", "100", "x"},
		"OPTION": {"match a*", "MATCH ?", "count 1", "count 0", "count x", "other 1"},
	})}
}

func TestHashIncrementsStayInRange(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "hset h max 9223372036854775807 inf inf huge 1e4932", ":3")
	for command, want := range map[string]string{
		"hincrby h max 1":            "increment or decrement would overflow",
		"hincrbyfloat h max inf":     "value is NaN or Infinity",
		"hincrbyfloat h inf 1":       "increment would produce NaN or Infinity",
		"hincrbyfloat h huge 1e4932": "increment would produce NaN or Infinity",
		"hrandfield h -2000000":      "ask for fewer",
	} {
		if got := c.Do(strings.Fields(command)...); !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, want) {
			t.Errorf("%s: %q", command, got)
		}
	}
}

func TestHScanCursorWorksOnAnotherRouter(t *testing.T) {
	store := resptest.NewStore()
	first, second := resptest.Dial(t, store, nil), resptest.Dial(t, store, nil)
	resptest.Exchange(t, first, "hset h "+resptest.Numbered("f", 1000), ":500")
	fields, steps := map[string]int{}, 0
	for cursor := "0"; cursor != "0" || steps == 0; steps++ {
		words := strings.Fields(resptest.Brief(first.Do("hscan", "h", cursor, "count", "50", "match", "f*0")))
		cursor = words[1]
		for i := 3; i < len(words); i += 2 {
			fields[words[i]]++
		}
		first, second = second, first
	}
	for i := 0; i < 1000; i += 10 {
		if n := fields[fmt.Sprint("f", i)]; n != 1 {
			t.Errorf("f%d was returned %d times", i, n)
		}
	}
	if len(fields) != 100 || steps != 10 {
		t.Errorf("%d fields in %d steps", len(fields), steps)
	}
}
