package redistest

import (
	"bufio"
	"crypto/sha1"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// runAll is a script that runs the commands in ARGV, and returns all replies. Each command is preceded by its number
// of words.
const runAll = `local replies, i = {}, 1
while i <= #ARGV do
  local n = tonumber(ARGV[i])
  replies[#replies+1] = redis.pcall(unpack(ARGV, i+1, i+n))
  i = i + n + 1
end
return replies`

var runAllSHA = fmt.Sprintf("%x", sha1.Sum([]byte(runAll)))

// Transactions generates about n random commands with transactions and scripts. Their keys share one hash tag.
func Transactions(seed uint64, n int) []Step {
	r := rand.New(rand.NewPCG(seed, 2))
	steps := []Step{words("script flush"), words("flushall")}
	for len(steps) < n {
		switch r.IntN(8) {
		case 0, 1:
			steps = append(steps, transaction(r)...)
		case 2, 3, 4:
			steps = append(steps, eval(r))
		case 5:
			steps = append(steps, oddity(r), renaming(r))
		default: // read back what was committed
			key := tagged(r)
			steps = append(steps, words("get "+key), words("pttl "+key))
		}
	}
	return steps
}

// TransactionsOverAnyKeys is like Transactions, but its keys have no hash tags, and so may be in different shards.
func TransactionsOverAnyKeys(seed uint64, n int) []Step { return untagged(Transactions(seed, n)) }

func untagged(steps []Step) (changed []Step) {
	for _, s := range steps {
		s.Args, s.Inner = slices.Clone(s.Args), untagged(s.Inner)
		for i, arg := range s.Args {
			s.Args[i] = strings.ReplaceAll(arg, "{tag}", "key:")
		}
		changed = append(changed, s)
	}
	return changed
}

func words(command string) Step { return Step{Args: strings.Fields(command)} }

func transaction(r *rand.Rand) (steps []Step) {
	if r.IntN(2) == 0 {
		change := one(r, []string{"set K 1", "del K", "incr K", "expire K 1000", "persist K", "get K", "setnx K 2"})
		steps = append(steps, Step{Args: append([]string{"watch"}, some(r, 2, tagged)...)}, words(strings.Replace(change, "K", tagged(r), 1)))
		if r.IntN(5) == 0 {
			steps = append(steps, words("unwatch"))
		}
	}
	steps = append(steps, words("multi"))
	end := words(one(r, []string{"exec", "exec", "EXEC", "exec", "exec", "exec", "discard", "exec now"}))
	for range r.IntN(7) {
		s := onOneTag(r)
		switch r.IntN(20) {
		case 0:
			// Add a command that fails at once inside MULTI. It is never queued, so EXEC has no reply for it.
			steps = append(steps, words(one(r, []string{"multi", "watch {tag}a", "nosuch"})))
		case 1:
			s = words(one(r, []string{"unwatch", "select 0", "client getname"}))
		case 2:
			s = Step{Args: []string{"script", "load", runAll}}
			// If EXEC fails, a queued SCRIPT LOAD can take effect in Miruvor but not in Redis. Later replies would
			// then differ. To avoid this, load the script on both servers before MULTI.
			steps = append([]Step{s}, steps...)
		case 3, 4:
			s = eval(r)
			steps = append([]Step{{Args: []string{"script", "load", runAll}}}, steps...)
		}
		steps, end.Inner = append(steps, s), append(end.Inner, s)
	}
	return append(steps, end)
}

func eval(r *rand.Rand) Step {
	s := Step{Args: []string{one(r, []string{"eval", "eval", "EVAL", "eval_ro"}), runAll}}
	if r.IntN(2) == 0 {
		s.Args = []string{one(r, []string{"evalsha", "evalsha", "evalsha", "evalsha_ro"}), mixed(r, runAllSHA)}
	}
	keys := some(r, 3, tagged)[1:]
	s.Args = append(append(s.Args, strconv.Itoa(len(keys))), keys...)
	for range 1 + r.IntN(6) {
		inner := onOneTag(r)
		if r.IntN(20) == 0 {
			inner = words(one(r, []string{"multi", "nosuch", "client id", "eval x 0", "select 0", "watch {tag}a"}))
		}
		s.Args, s.Inner = append(append(s.Args, strconv.Itoa(len(inner.Args))), inner.Args...), append(s.Inner, inner)
	}
	return s
}

// onOneTag returns a random command whose keys all share one hash tag.
func onOneTag(r *rand.Rand) Step {
	if r.IntN(10) == 0 {
		return renaming(r)
	}
	for {
		s := step(r)
		if s.Pause || len(s.Args) < 2 || !slices.Contains(slices.Concat(plainKeys, taggedKeys), s.Args[1]) || !repeatable(s.Args) {
			continue
		}
		for i, arg := range s.Args {
			if slices.Contains(plainKeys, arg) {
				s.Args[i] = tagged(r)
			}
		}
		if r.IntN(50) == 0 {
			s.Args = s.Args[:len(s.Args)-1]
		}
		return s
	}
}

func renaming(r *rand.Rand) Step {
	form := one(r, []string{"rename %s %s", "renamenx %s %s", "copy %s %s", "copy %s %s db 0 REPLACE", "copy %s %s db", "copy %s %s db x"})
	return words(fmt.Sprintf(form, tagged(r), tagged(r)))
}

// repeatable reports whether Redis and Miruvor should give the same reply to a command. It returns false if an
// argument is a number too large for Lua. It also returns false for EXPIRE and PEXPIRE with GT or LT, whose replies
// depend on exact timing.
func repeatable(args []string) bool {
	relative := args[0] == "expire" || args[0] == "pexpire"
	return !slices.ContainsFunc(args, func(arg string) bool {
		return strings.Contains(arg, "922337") || (relative && (arg == "gt" || arg == "LT"))
	})
}

func oddity(r *rand.Rand) Step {
	return words(one(r, []string{
		"exec", "discard", "unwatch", "watch", "script flush", "script flush ASYNC", "script flush x", "script kill", "script nosuch",
		"script exists x " + runAllSHA, "script load return(1)", "evalsha x 9", "evalsha " + runAllSHA + " 9", "eval return(1) -1", "eval return(1) x",
		"eval redis.call('set',KEYS[1],'x')redis.call('incr',KEYS[1]) 1 {tag}a", "eval return(#redis.call('time')) 0", "eval return(KEYS) 2 a b",
		"command getkeys eval x 2 a b c", "command getkeys evalsha x 0", "client no-evict off", "client no-evict x", "client reply on", "client reply x",
		"function flush", "function list", "slowlog reset", "slowlog get 0", "slowlog get -2", "slowlog get 1 2", "slowlog len 1",
	}))
}

// differ describes how Miruvor's reply to this step differs from Redis's reply. It returns "" if they agree. A reply
// may contain the replies of several commands, as with EXEC. These inner replies are compared one by one.
func (s Step) differ(redis, ours string) string {
	head := fmt.Sprintf("*%d\r\n", len(s.Inner))
	if len(s.Inner) == 0 || !strings.HasPrefix(redis, head) || !strings.HasPrefix(ours, head) {
		return Differ(s.Args, redis, ours)
	}
	theirRest, ourRest := bufio.NewReader(strings.NewReader(redis[len(head):])), bufio.NewReader(strings.NewReader(ours[len(head):]))
	for _, inner := range s.Inner {
		var a, b []byte
		_, _ = readAnswer(theirRest, &a), readAnswer(ourRest, &b) // cannot fail: Conn has already parsed both replies
		if diff := inner.differ(string(a), string(b)); diff != "" {
			return fmt.Sprintf("%.80q: %s", inner.Args, diff)
		}
	}
	return ""
}
