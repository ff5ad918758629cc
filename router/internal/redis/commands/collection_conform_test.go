package commands_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// generator draws random commands on a few keys.
type generator struct {
	keys []string
	draw func(*rand.Rand) []string
}

var generators = map[string]func() generator{
	"hashes": hashGenerator, "sets": setGenerator, "lists": listGenerator, "streams": streamGenerator,
	"sorted sets": sortedSetGenerator, "algebra of sorted sets": sortedSetAlgebraGenerator,
	"ranges of scores": scoreRangeGenerator, "ranges of members": memberRangeGenerator,
	"bitmaps": bitmapGenerator, "HyperLogLog": hyperLogLogGenerator, "SORT": sortGenerator, "geo": geoGenerator, "LCS": lcsGenerator,
	"long names": longNameGenerator, "edited strings": editedStringGenerator,
}

// longNameGenerator draws names that differ only at their ends. It asks for no order that Redis loses for long names.
func longNameGenerator() generator {
	words := map[string][]string{"S": {"1", "2", "3"}, "I": {"0", "1", "3", "-3"}, "PAIR": {"S M"}, "EQUAL": {"0 M"}, "L": {"-", "+"}}
	for _, length := range []int{1, 118, 300, 5000} {
		for _, end := range []string{"", "a", "n", "z"} {
			name := strings.Repeat("n", length) + end
			words["M"], words["L"] = append(words["M"], name), append(words["L"], "["+name, "("+name)
		}
	}
	return generator{[]string{"z", "lex", "s", "h"}, formsOf(`zadd z PAIR... PAIR... PAIR...; zadd z PAIR... PAIR...; zincrby z PAIR
		zrem z M; zrank z M; zmscore z M...; zrange z 0 -1 withscores; zpopmin z S; zremrangebyscore z S S; zremrangebyrank z I I
		zadd lex EQUAL... EQUAL... EQUAL...; zrangebylex lex L L; zremrangebylex lex L L; zinter 2 z s withscores
		sadd s M...; srem s M; smismember s M...; sintercard 2 s s; hset h M S; hincrby h M S; hdel h M; hmget h M...`, words)}
}

// The ACL categories of the commands that need a generator. SORT has those of its inputs.
var collectionCategories = []string{"hash", "set", "sortedset", "list", "stream", "bitmap", "hyperloglog", "geo"}

// Each sequence runs one by one, in transactions and in scripts. Every command of the table must
// succeed in each of these ways, so a new one fails this test until a generator draws it.
func TestCollectionsMatchRedis(t *testing.T) { withBothThresholds(t, compareCollections) }

func compareCollections(t *testing.T) {
	redis := redistest.Redis70(t)
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	var notInScripts []string
	if strings.Contains(redistest.Dial(t, redis).Do("command", "info", "blpop"), "noscript") {
		notInScripts = resptest.NotInScriptsOfRedis70
	}
	seeds, length := 4, 400
	if testing.Short() {
		seeds, length = 2, 100
	}
	compared, finished := comparedCommands{}, 0
	for name, newGenerator := range generators {
		t.Run(name, func(t *testing.T) {
			g := newGenerator()
			for seed := range uint64(seeds) {
				theirs, ours := redistest.Dial(t, redis), redistest.Dial(t, addr)
				proto := fmt.Sprint(2 + seed%2)
				theirs.Do("hello", proto)
				ours.Do("hello", proto)
				steps := redistest.ThreeWays(seed, length, g.keys, g.draw, notInScripts...)
				compared.add(steps, redistest.Run(t, theirs, ours, steps))
			}
			finished++
		})
	}
	if finished < len(generators) || testing.Short() {
		return
	}
	for _, name := range collectionCommands(t, addr) {
		for _, way := range []string{"plain", "exec", "eval"} {
			exempt := strings.HasSuffix(name, "|help") || slices.Contains(resptest.FieldExpiryCommands, name) || (way == "eval" && slices.Contains(notInScripts, name))
			if !exempt && !compared[[2]string{name, way}] {
				t.Errorf("no generator has drawn a %s that succeeds (%s)", name, way)
			}
		}
	}
}

// comparedCommands has the name and the way of each command that has succeeded.
type comparedCommands map[[2]string]bool

func (c comparedCommands) add(steps []redistest.Step, answers []string) {
	for i, step := range steps {
		way := "plain"
		if step.Inner != nil {
			way = step.Args[0]
		}
		for _, args := range step.Succeeded(answers[i]) {
			c[[2]string{args[0], way}] = true
			if len(args) > 1 { // it may be a subcommand
				c[[2]string{args[0] + "|" + args[1], way}] = true
			}
		}
	}
}

// TestCommandOutputMatchesRedis compares their arity, flags and keys.
func TestEveryCollectionCommandOfRedisIsServed(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	served := collectionCommands(t, addr)
	for _, name := range collectionCommands(t, redistest.Redis70(t)) {
		if !slices.Contains(served, name) && name != "pfdebug" && name != "pfselftest" { // those test Redis itself
			t.Errorf("%s is not served", name)
		}
	}
}

func collectionCommands(t *testing.T, addr string) (names []string) {
	t.Helper()
	c := resptest.GoRedis(t, addr, 2)
	for _, category := range collectionCategories {
		found, err := c.Do(t.Context(), "command", "list", "filterby", "aclcat", category).StringSlice()
		if err != nil || len(found) == 0 {
			t.Fatalf("the commands of %s: %v, %v", category, found, err)
		}
		names = append(names, found...)
	}
	return names
}

// formsOf draws one of the commands in forms, which semicolons or lines separate. A word that is a key of
// choices is replaced by one of its own choices, and one that also ends in "..." by one to four of them.
// Two single quotes are the empty string.
func formsOf(forms string, choices map[string][]string) func(*rand.Rand) []string {
	all := strings.FieldsFunc(forms, func(c rune) bool { return c == ';' || c == '\n' })
	var expand func(r *rand.Rand, form string) []string
	expand = func(r *rand.Rand, form string) (args []string) {
		for word := range strings.FieldsSeq(form) {
			name, repeated := strings.CutSuffix(word, "...")
			from, times := choices[name], 1
			if from == nil {
				args = append(args, strings.ReplaceAll(word, "''", ""))
				continue
			}
			if repeated {
				times += r.IntN(4)
			}
			for range times {
				args = append(args, expand(r, from[r.IntN(len(from))])...)
			}
		}
		return args
	}
	return func(r *rand.Rand) []string { return expand(r, all[r.IntN(len(all))]) }
}
