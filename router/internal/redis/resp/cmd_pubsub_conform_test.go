package resp_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// Four clients on two routers must receive what four clients of one Redis do.
func TestPublishAndSubscribeMatchRedis(t *testing.T) {
	redis, routers := redistest.Redis70(t), resptest.ServeMesh(t, 2)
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
				if want, got := resptest.Received(theirs[i], commands), resptest.Received(ours[i], commands); !slices.Equal(got, want) {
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
