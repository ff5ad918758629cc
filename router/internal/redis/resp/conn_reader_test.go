package resp_test

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// replies returns what a new server answers to input. It fails the test unless
// the answer is the same with the input cut in two at every byte, and sent byte
// by byte.
func replies(t *testing.T, input string) string {
	t.Helper()
	whole := converse(t, resptest.NewStore(), strings.NewReader(input))
	for at := 1; at < len(input); at++ {
		if got := converse(t, resptest.NewStore(), cutAt(input, at)); got != whole {
			t.Fatalf("%q, then %q:\n%q\nin one piece:\n%q", input[:at], input[at:], got, whole)
		}
	}
	if got := converse(t, resptest.NewStore(), byteByByte(input)); got != whole {
		t.Fatalf("%q byte by byte:\n%q\nin one piece:\n%q", input, got, whole)
	}
	return whole
}

func cutAt(input string, at int) io.Reader {
	return io.MultiReader(strings.NewReader(input[:at]), strings.NewReader(input[at:]))
}

func byteByByte(input string) io.Reader { return iotest.OneByteReader(strings.NewReader(input)) }

// repliesOf returns all that the server at addr answers to input and QUIT.
func repliesOf(t *testing.T, addr, input string) string {
	t.Helper()
	c := redistest.Dial(t, addr)
	defer c.Close()
	c.Do("flushall")
	c.Send(input + resptest.Commands("quit"))
	var all strings.Builder
	for {
		answer, err := c.Read()
		all.WriteString(answer)
		if err != nil {
			return all.String()
		}
	}
}

func TestRepliesMatchRedisForAnyInputSplit(t *testing.T) {
	slowtest.Skip(t)
	redis := redistest.Redis70(t)
	for _, commands := range []string{
		"multi; set a 1; discard; get a",
		"multi; ping; multi; ping; discard; ping",
		"multi; set a 1; nosuch; set b 1; exec; mget a b",
		"multi; set a; set a 1; exec; get a; multi; discard",
		"multi; set a 1; exec now; get a",
		"multi; discard now; reset now; set a 1; exec; get a",
		"multi now; set a 1; exec; discard; exec now; get a",
		"multi; set a 1; reset; get a; exec",
		"set a 1; multi; del a; hello 3; client setname x; discard; client getname; get a",
		"multi; set a 1; quit; ping",
		"set a 1; multi; incr a; ping; append a x; incr a; exec; get a; multi; exec",
		"set a 1; watch a; incr a; multi; incr a; exec; multi; incr a; exec; get a",
		"watch a; set a 1; unwatch; multi; watch a; unwatch; get a; exec",
		"watch a; set a 1; watch a; multi; exec; watch a; del a; reset; multi; exec",
		"set a 1; eval return(redis.call('incr','a')) 0; get a; multi; eval return(redis.call('incr','a')) 1 a; get a; exec",
		"ping; client reply off; incr a; nosuch; client reply on; client reply skip; incr a; get a; client reply off; ping; reset",
		"client setname x; client getname; reset; client getname; select 1; auth x",
		"set a x; incr a; append a y; getset a 1; incr a; get a; getdel a; get a",
		"mset a 1 b 2 a 3; mget a b; del a b a; msetnx a 1; exists a a; dbsize; keys *",
		"set a 1 ex 1000; persist a; ttl a; setrange a 2 x; strlen a; expire a -1; get a",
		"cluster; cluster info; cluster slots; cluster nodes; readonly; readwrite; asking; role",
	} {
		input := resptest.Commands(commands)
		if got, want := replies(t, input+resptest.Commands("quit")), repliesOf(t, redis, input); got != want {
			t.Errorf("%s:\n%q\nRedis answers\n%q", commands, got, want)
		}
	}
}

// Random sequences cover all commands on keys. Those whose replies depend on the
// clock or on chance are left out.
func TestRandomPipelinesDoNotDependOnInputSplits(t *testing.T) {
	stable := map[string]bool{}
	for name := range strings.FieldsSeq(`append decr decrby get getdel getrange getset incr incrby incrbyfloat mget mset msetnx setnx
		setrange strlen substr del unlink exists touch type keys dbsize persist hello reset ping echo select auth`) {
		stable[name] = true
	}
	for seed := range uint64(5) {
		var input strings.Builder
		for _, step := range redistest.Sequence(seed, 400) {
			if len(step.Args) > 0 && stable[strings.ToLower(step.Args[0])] {
				input.WriteString(redistest.Encode(step.Args...))
			}
		}
		whole := converse(t, resptest.NewStore(), strings.NewReader(input.String()))
		if whole == "" || whole != converse(t, resptest.NewStore(), byteByByte(input.String())) {
			t.Errorf("seed %d: the replies differ when the input arrives byte by byte", seed)
		}
	}
}

func TestTheLineLimitDoesNotDependOnInputSplits(t *testing.T) {
	const limit = 64 << 10
	for _, line := range []struct{ before, start, end string }{{"", "echo ", "\n"}, {"", "*", "\r\n"}, {"*1\r\n", "$", "\r\n"}} {
		for _, length := range []int{limit, limit + 1, limit + 1000} {
			input := line.before + line.start + strings.Repeat("1", length-len(line.start)) + line.end
			for at := len(input) - 4; at <= len(input); at++ {
				if got := converse(t, resptest.NewStore(), cutAt(input, at)); strings.Contains(got, "too big") != (length > limit) {
					t.Errorf("%q with %d bytes, cut at %d: %.60q", line.start, length, at, got)
				}
			}
		}
	}
}
