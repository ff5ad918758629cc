package redistest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// Step is one command of a sequence. Pause marks a command that sets a very short TTL. The sequence waits after such
// a step until the key has expired.
type Step struct {
	Args  []string
	Pause bool
	Inner []Step // Inner holds the commands whose replies are nested in the reply of an EXEC or a script.
}

// Sequence generates n random Redis commands from a seed.
func Sequence(seed uint64, n int) []Step {
	r := rand.New(rand.NewPCG(seed, 1))
	steps := make([]Step, 0, n)
	for len(steps) < n {
		s := step(r)
		switch r.IntN(40) {
		case 0: // drop the last argument
			if len(s.Args) > 1 {
				s.Args = s.Args[:len(s.Args)-1]
			}
		case 1: // add a surplus argument
			s.Args = append(s.Args, one(r, []string{"extra", "nx", "10", ""}))
		}
		steps = append(steps, s)
	}
	return steps
}

type maker struct {
	share int
	make  func(r *rand.Rand) []string
}

var makers = []maker{
	{8, func(r *rand.Rand) []string { return []string{mixed(r, "get"), readKey(r)} }},
	{10, set},
	{2, func(r *rand.Rand) []string { return []string{"setnx", key(r), one(r, values)} }},
	{2, func(r *rand.Rand) []string { return []string{"setex", key(r), seconds(r), one(r, values)} }},
	{2, func(r *rand.Rand) []string { return []string{"psetex", key(r), milliseconds(r), one(r, values)} }},
	{2, func(r *rand.Rand) []string { return []string{"getset", key(r), one(r, values)} }},
	{2, func(r *rand.Rand) []string { return []string{"getdel", key(r)} }},
	{4, func(r *rand.Rand) []string { return append([]string{"getex", key(r)}, expiry(r, "persist")...) }},
	{2, func(r *rand.Rand) []string { return append([]string{"mget"}, some(r, 5, readKey)...) }},
	{2, func(r *rand.Rand) []string { return pairs(r, "mset", key) }},
	{3, func(r *rand.Rand) []string { return pairs(r, "msetnx", key) }},
	{2, func(r *rand.Rand) []string { return append([]string{"del"}, some(r, 3, readKey)...) }},
	{1, func(r *rand.Rand) []string { return append([]string{"unlink"}, some(r, 3, readKey)...) }},
	{2, func(r *rand.Rand) []string { return append([]string{"exists"}, some(r, 4, readKey)...) }},
	{1, func(r *rand.Rand) []string { return append([]string{"touch"}, some(r, 4, readKey)...) }},
	{3, func(r *rand.Rand) []string { return []string{mixed(r, "incr"), key(r)} }},
	{2, func(r *rand.Rand) []string { return []string{"decr", key(r)} }},
	{3, func(r *rand.Rand) []string { return []string{"incrby", key(r), one(r, integers)} }},
	{3, func(r *rand.Rand) []string { return []string{"decrby", key(r), one(r, integers)} }},
	{4, func(r *rand.Rand) []string { return []string{"incrbyfloat", key(r), one(r, floats)} }},
	{3, func(r *rand.Rand) []string { return []string{"append", key(r), one(r, values)} }},
	{2, func(r *rand.Rand) []string { return []string{"strlen", readKey(r)} }},
	{3, func(r *rand.Rand) []string {
		return []string{one(r, []string{"getrange", "substr"}), readKey(r), one(r, integers), one(r, integers)}
	}},
	{3, func(r *rand.Rand) []string { return []string{"setrange", key(r), offset(r), one(r, values)} }},
	{4, func(r *rand.Rand) []string {
		return []string{"setbit", key(r), bitOffset(r), one(r, []string{"0", "0", "1", "1", "1", "2", "-1", "01", ""})}
	}},
	{3, func(r *rand.Rand) []string { return []string{"getbit", readKey(r), bitOffset(r)} }},
	{6, expire},
	{2, func(r *rand.Rand) []string { return []string{"persist", readKey(r)} }},
	{3, func(r *rand.Rand) []string { return []string{one(r, []string{"ttl", "pttl"}), readKey(r)} }},
	{2, func(r *rand.Rand) []string {
		return []string{one(r, []string{"expiretime", "pexpiretime"}), readKey(r)}
	}},
	{2, func(r *rand.Rand) []string { return []string{"type", readKey(r)} }},
	{1, func(*rand.Rand) []string { return []string{"dbsize"} }},
	{1, func(*rand.Rand) []string { return []string{"randomkey"} }},
	{2, func(r *rand.Rand) []string { return []string{"keys", pattern(r)} }},
	{2, scan},
	{1, func(r *rand.Rand) []string { return append([]string{"ping"}, some(r, 2, readKey)[1:]...) }},
	{1, func(r *rand.Rand) []string { return []string{"echo", one(r, values)} }},
	{1, func(r *rand.Rand) []string {
		return []string{"select", one(r, []string{"0", "16", "-1", "x", "", "2147483648"})}
	}},
	{1, func(r *rand.Rand) []string {
		return []string{"client", "setname", one(r, []string{"me", "a b", "", "x\n"})}
	}},
	{1, func(*rand.Rand) []string { return []string{"client", "getname"} }},
	{1, hello},
	{1, func(r *rand.Rand) []string { return append([]string{"auth"}, some(r, 3, credential)...) }},
	{1, unknown},
	{1, func(r *rand.Rand) []string {
		return []string{"command", "getkeys", one(r, []string{"get", "mset", "ping", "nope"}), "k", "v"}
	}},
	{1, func(r *rand.Rand) []string {
		return []string{"wait", one(r, []string{"x", "", "1.5"}), one(r, []string{"0", "-1"})}
	}},
	{1, func(r *rand.Rand) []string {
		return []string{one(r, []string{"flushall", "flushdb"}), one(r, []string{"sync", "never", "ASYNC"})}
	}},
}

// step draws a random command. Occasionally that command makes a key expire almost at once.
func step(r *rand.Rand) Step {
	if r.IntN(60) == 0 {
		return Step{Args: brief(r), Pause: true}
	}
	total := 0
	for _, m := range makers {
		total += m.share
	}
	at := r.IntN(total)
	for _, m := range makers {
		if at -= m.share; at < 0 {
			return Step{Args: m.make(r)}
		}
	}
	panic("the shares add up to the total")
}

// brief draws a command that makes a key expire almost at once.
func brief(r *rand.Rand) []string {
	switch r.IntN(4) {
	case 0:
		return []string{"set", key(r), one(r, values), "px", "10"}
	case 1:
		return []string{"psetex", key(r), "10", one(r, values)}
	case 2:
		return []string{"getex", key(r), "px", "10"}
	}
	return []string{"pexpire", key(r), "10"}
}

func set(r *rand.Rand) []string {
	args := []string{mixed(r, "set"), key(r), one(r, values)}
	options := [][]string{expiry(r, "keepttl")}
	if r.IntN(3) == 0 {
		options = append(options, []string{mixed(r, one(r, []string{"nx", "xx"}))})
	}
	if r.IntN(4) == 0 {
		options = append(options, []string{mixed(r, "get")})
	}
	if r.IntN(20) == 0 {
		options = append(options, []string{one(r, []string{"nx", "xx", "keepttl", "ex", "persist", "get"})})
	}
	r.Shuffle(len(options), func(i, j int) { options[i], options[j] = options[j], options[i] })
	for _, o := range options {
		args = append(args, o...)
	}
	return args
}

func pairs(r *rand.Rand, name string, key func(*rand.Rand) string) []string {
	args := []string{name}
	for range 1 + r.IntN(4) {
		args = append(args, key(r), one(r, values))
	}
	return args
}

func tagged(r *rand.Rand) string { return one(r, taggedKeys) }

// offset returns a random offset for SETRANGE. It avoids offsets that Redis accepts but that exceed Miruvor's limit
// of 4 MiB for a value.
func offset(r *rand.Rand) string {
	return one(r, []string{"0", "1", "5", "100", "3000", "-1", "536870912", "9223372036854775807", "abc", ""})
}

func bitOffset(r *rand.Rand) string {
	return one(r, []string{"0", "1", "2", "3", "6", "7", "8", "10", "15", "100", "20000", "-1", "4294967296", "#1", ""})
}

func expire(r *rand.Rand) []string {
	var args []string
	switch r.IntN(4) {
	case 0:
		args = []string{"expire", key(r), seconds(r)}
	case 1:
		args = []string{"pexpire", key(r), milliseconds(r)}
	case 2:
		args = []string{"expireat", key(r), unixSeconds(r)}
	default:
		args = []string{"pexpireat", key(r), unixMilliseconds(r)}
	}
	for r.IntN(3) == 0 {
		args = append(args, one(r, []string{"nx", "XX", "gt", "LT", "bogus"}))
	}
	return args
}

func pattern(r *rand.Rand) string {
	return one(r, []string{
		"*", "a*", "?", "[ab]", "[^a]", "[a-c]*", "{tag}*", "*r", "co?nter", "glob\\*[[]k]\\?", "long*", "[", "a[", "\\", "**t*r", "[z-a]", "nothing",
	})
}

func scan(r *rand.Rand) []string {
	args := []string{"scan", one(r, []string{"0", "0", "0", "x", "-", "1.5", "00"})}
	options := [][]string{
		{"count", one(r, []string{"1000", "5000", "0", "-1", "x"})},
		{"MATCH", pattern(r)},
		{"type", one(r, []string{"string", "list", "STRING"})},
		{"bogus"},
	}
	// A large COUNT makes one SCAN return all keys. Partial results cannot be compared, because Redis and Miruvor
	// order and divide the keys differently.
	return append(append(args, "count", "1000"), options[r.IntN(len(options))]...)
}

func hello(r *rand.Rand) []string {
	return append([]string{"hello"}, one(r, []string{"1", "4", "x", "", "9223372036854775808"}), one(r, []string{"setname", "auth", "bogus"}))
}

func credential(r *rand.Rand) string { return one(r, []string{"default", "secret", ""}) }

func unknown(r *rand.Rand) []string {
	return append([]string{one(r, []string{"nope", "NO\r\nPE", "client", "config", "command", "lol\x00x"})},
		one(r, []string{"bogus", "BOG\nUS"}), one(r, values), one(r, values))
}

// Run sends the steps to both Redis and Miruvor, and fails the test at the first difference. It returns Miruvor's
// answers.
func Run(t testing.TB, theirs, ours *Conn, steps []Step) (answers []string) {
	t.Helper()
	for n, s := range steps {
		want, got := theirs.Do(s.Args...), ours.Do(s.Args...)
		if diff := s.differ(want, got); diff != "" {
			t.Fatalf("step %d, %q: %s\nafter %s", n, s.Args, diff, history(steps[:n]))
		}
		answers = append(answers, got)
		if s.Pause {
			time.Sleep(pause) // let the key expire; no event signals that
		}
	}
	return answers
}

// pause is how long a test sleeps to let a key expire. It exceeds the very short TTLs that the random commands set.
const pause = 40 * time.Millisecond

func history(steps []Step) string {
	var b strings.Builder
	for _, s := range steps[max(0, len(steps)-12):] {
		fmt.Fprintf(&b, "\n  %.120q", s.Args)
	}
	return b.String()
}
