package resptest

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// Increment is a script that increments its first key. It has no spaces, because the helpers of this package split
// commands at spaces.
const Increment = "return(redis.call('incr',KEYS[1]))"

// CallArgs makes a command run inside a script. Put it in front of the command, as in CallArgs + "get k".
const CallArgs = "eval return(redis.call(unpack(ARGV))) 0 "

// FieldExpiryCommands lists the hash commands that Redis has added in 7.4 or 8.0. They are tested separately, because
// older Redis servers lack them.
var FieldExpiryCommands = strings.Fields("hexpire hpexpire hexpireat hpexpireat hpersist httl hpttl hexpiretime hpexpiretime hsetex hgetex hgetdel")

// NotInScriptsOfRedis70 are the commands that scripts may call only since Redis 7.2.
var NotInScriptsOfRedis70 = []string{"blmove", "blpop", "brpop", "brpoplpush", "bzpopmax", "bzpopmin", "wait"}

// Exchange sends a pipeline of commands, which are separated by "; ". It shortens the replies to one line with the
// function Brief, and fails the test unless that line equals "want".
func Exchange(t *testing.T, c *redistest.Conn, commands, want string) {
	t.Helper()
	c.Send(Commands(commands))
	var got []string
	for range strings.SplitSeq(commands, "; ") {
		got = append(got, c.Answer())
	}
	if Brief(strings.Join(got, "")) != want {
		t.Fatalf("%.300s:\n%.200q\nwant %s", commands, got, want)
	}
}

var replyDetails = regexp.MustCompile(`(?m)^\$\d+\r\n|^(-\w+)[^\r]*`)

// Brief shortens RESP replies to one line, for comparing them in tests. It drops the lengths of strings, and the text
// after each error code.
func Brief(replies string) string {
	return strings.Join(strings.Fields(replyDetails.ReplaceAllString(replies, "$1")), " ")
}

// Run sends commands, and returns the last reply.
func Run(c *redistest.Conn, commands string) (reply string) {
	for command := range strings.SplitSeq(commands, "; ") {
		reply = c.Do(strings.Fields(command)...)
	}
	return reply
}

// Commands encodes commands that are separated by "; ".
func Commands(commands string) string { return Pipeline(strings.Split(commands, "; ")...) }

// Pipeline encodes commands whose arguments are separated by spaces.
func Pipeline(commands ...string) string {
	var b strings.Builder
	for _, c := range commands {
		b.WriteString(redistest.Encode(strings.Fields(c)...))
	}
	return b.String()
}

// Numbered returns n words, separated by spaces. Each word is the given prefix followed by a number.
func Numbered(prefix string, n int) string {
	words := make([]string, n)
	for i := range words {
		words[i] = prefix + strconv.Itoa(i)
	}
	return strings.Join(words, " ")
}

// SubscribeTo returns a new connection that has subscribed to a channel.
func SubscribeTo(t *testing.T, addr, channel string) *redistest.Conn {
	t.Helper()
	c := redistest.Dial(t, addr)
	Exchange(t, c, "subscribe "+channel, "*3 subscribe "+channel+" :1")
	return c
}

// ExpectPushes checks that the next messages on a connection are the given ones. It first shortens each message to
// one line with the function Brief.
func ExpectPushes(t *testing.T, c *redistest.Conn, want ...string) {
	t.Helper()
	for _, push := range want {
		if got, err := c.Read(); Brief(got) != push {
			t.Fatalf("safety violation: got %q, %v; want %q", Brief(got), err, push)
		}
	}
}

// ExpectNoPush checks that no push is pending. It sends a command, because pending pushes would precede the
// reply.
func ExpectNoPush(t *testing.T, c *redistest.Conn) {
	t.Helper()
	if got := c.Do("ping", "quiet"); !strings.HasSuffix(got, "\r\nquiet\r\n") {
		t.Fatalf("safety violation: got %q, want no push", Brief(got))
	}
}

var messagePush = regexp.MustCompile(`^[*>]\d\r\n\$\d\r\n[ps]?message\r\n`)

// Received returns the replies to the given commands, followed by any Pub/Sub messages. The caller must already have
// sent the commands. Received sends PING to find the end of the output. It sorts the messages and any lists of
// channels, because Redis sends those in no fixed order.
func Received(c *redistest.Conn, commands string) []string {
	var replies, messages []string
	// Read everything up to the reply to a PING, and do so twice. A message that this client has published itself may
	// arrive only after the reply to the first PING.
	for range 2 {
		for r := c.Do("ping", "end"); !strings.HasSuffix(r, "\r\nend\r\n"); r = c.Answer() {
			if messagePush.MatchString(r) {
				messages = append(messages, r)
			} else if !strings.Contains(r, "standalone") { // skip HELLO's reply, which has the version and connection ID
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

// GoRedis returns a go-redis client with retries turned off.
func GoRedis(t *testing.T, addr string, proto int) *redis.Client {
	t.Helper()
	c := redis.NewClient(&redis.Options{Addr: addr, Protocol: proto, MaxRetries: -1, DialTimeout: time.Minute, ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = c.Close() })
	return c
}
