package resp_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// Four clients on two routers must receive what four clients of one Redis do.
func TestPublishAndSubscribeMatchRedis(t *testing.T) {
	redis, routers := redistest.Redis(t), serveMesh(t, 2)
	seeds := uint64(5)
	if testing.Short() {
		seeds = 2
	}
	var theirs, ours []*redistest.Conn
	for i := range 4 {
		theirs, ours = append(theirs, redistest.Dial(t, redis)), append(ours, redistest.Dial(t, routers[i%2]))
	}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		for step := range 300 {
			sender := random.IntN(len(ours))
			commands := randomChannelCommands(random, sender > 0)
			theirs[sender].Send(commands)
			ours[sender].Send(commands)
			for n := range ours {
				i := (sender + n) % len(ours)
				if want, got := received(theirs[i], commands), received(ours[i], commands); !slices.Equal(got, want) {
					t.Fatalf("seed %d, step %d: after %q of client %d, client %d got\n%q, want\n%q", seed, step, commands, sender, i, got, want)
				}
			}
		}
	}
}

func randomChannelCommands(random *rand.Rand, maySubscribe bool) string {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	name := func() string {
		return pick("a", "a", "ab", "b", "*", "a*", "?b", "[^a]", `'a\*'`, `""`, `"\x00\xff"`)
	}
	names := func() (all string) {
		for range random.IntN(4) {
			all += " " + name()
		}
		return all
	}
	publish := func() string {
		return pick("publish ", "PUBLISH ", "spublish ") + name() + " " + pick(`""`, fmt.Sprint(random.Int()))
	}
	choices := []string{
		publish(), publish() + "\nping\n" + publish(), "eval return(redis.call(unpack(ARGV))) 0 " + publish(),
		"pubsub " + pick("channels", "numsub", "shardchannels", "shardnumsub") + names(),
		pick("pubsub numpat", "pubsub", "pubsub x", "publish a", "ping", "ping a b", "get a", "exec", "nothing", "client getname"),
		pick("hello 3", "hello 3", "hello 2", "reset"),
		pick("", "p", "s") + "unsubscribe" + names(),
	}
	if maySubscribe {
		choices = append(choices, pick("", "p")+"subscribe"+names(), pick("", "p", "s")+"subscribe"+names(),
			"multi\nsubscribe "+name()+"\npunsubscribe "+name()+"\nping\nexec")
	} else { // Redis 7.0 would put a client's own message inside the reply of EXEC
		choices = append(choices, "multi\n"+publish()+"\nset a 1\n"+publish()+"\n"+pick("exec", "exec", "discard"))
	}
	return pick(choices...) + "\n"
}

var messagePush = regexp.MustCompile(`^[*>]\d\r\n\$\d\r\n[ps]?message\r\n`)

// received returns the replies, then the messages, up to the reply to a PING. It sorts what Redis
// takes from hash tables.
func received(c *redistest.Conn, commands string) []string {
	var replies, messages []string
	for range 2 { // a client's own message may follow the replies of its pipeline
		for r := c.Do("ping", "end"); !strings.HasSuffix(r, "\r\nend\r\n"); r = c.Answer() {
			if messagePush.MatchString(r) {
				messages = append(messages, r)
			} else if !strings.Contains(r, "standalone") { // HELLO names the version and the connection
				replies = append(replies, r)
			}
		}
	}
	if strings.Contains(commands, "channels") || strings.HasSuffix(commands, "unsubscribe\n") {
		replies = slices.Sorted(strings.Lines(strings.Join(replies, "")))
	}
	slices.Sort(messages)
	return append(replies, messages...)
}
