package redistest

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Way is a protocol version, and whether a command runs alone, in a transaction or in a script.
type Way struct {
	Proto  int
	within string
}

const (
	alone        = ""
	withinMulti  = " in MULTI"
	withinScript = " in a script"

	firstWay = "RESP2"
)

// allWays lists each way after those from which its reply follows.
func allWays() []Way {
	return []Way{{2, alone}, {3, alone}, {2, withinMulti}, {3, withinMulti}, {2, withinScript}, {3, withinScript}}
}

func (w Way) String() string { return "RESP" + strconv.Itoa(w.Proto) + w.within }

func (w Way) begin(c *Conn) { c.Do("hello", strconv.Itoa(w.Proto)) }

// do runs a command, and returns its reply in the form of a transcript.
func (w Way) do(c *Conn, args []string) string {
	var reply string
	switch w.within {
	case withinMulti:
		c.Send(Encode("multi") + Encode(args...) + Encode("exec"))
		c.Answer()
		if reply = c.Answer(); reply == "+QUEUED\r\n" {
			reply = strings.TrimPrefix(c.Answer(), "*1\r\n")
		} else {
			reply += c.Answer()
		}
	case withinScript:
		reply = c.Do(append([]string{"eval", "return redis.pcall(unpack(ARGV))", "0"}, args...)...)
	default:
		reply = c.Do(args...)
	}
	return show(stable(strings.ToLower(args[0]), parseNode(reply)))
}

// expected returns the reply in this way. Unless the replies list it, it follows from that of a simpler way. A script
// gets its replies in RESP2, whatever its connection uses, and has only one kind of null.
func (w Way) expected(replies map[string]string) string {
	reply, listed := replies[w.String()]
	switch {
	case listed:
		return reply
	case w.within == withinMulti:
		return Way{w.Proto, alone}.expected(replies)
	case w.Proto == 3:
		return withNull(Way{2, w.within}.expected(replies), "_")
	default:
		return withNull(replies[firstWay], "$-1")
	}
}

func withNull(reply, null string) string {
	return strings.ReplaceAll(strings.ReplaceAll(reply, "$-1", null), "*-1", null)
}

// stable removes from a reply what differs between two runs: the order of a set, the times of a stream's consumers,
// and all but the first two digits of a remaining TTL. So a TTL of a million seconds stays the same for over an hour.
func stable(command string, reply node) node {
	switch {
	case command == "xpending":
		return withoutTimes(reply)
	case command == "xinfo":
		return comparableInfo(reply, false)
	case slices.Contains([]string{"ttl", "pttl", "httl", "hpttl"}, command):
		if n, ok := integer(reply.text); ok && n > 0 {
			reply.text = ":" + strconv.FormatFloat(float64(n), 'e', 1, 64)
		}
		for i, item := range reply.items {
			reply.items[i] = stable(command, item)
		}
	case command == "scan" || command == "sscan":
		if len(reply.items) == 2 {
			reply.items[1] = stable("keys", reply.items[1])
		}
	case slices.Contains(unordered, command):
		slices.SortFunc(reply.items, func(a, b node) int { return strings.Compare(a.name(), b.name()) })
	}
	return reply
}

// plainString matches the strings that cannot be taken for several words, or for a reply of another type.
var plainString = regexp.MustCompile(`^-?[[:alnum:]{][!-~]*$`)

// show writes a reply on one line. A string loses its length, and gets quotes unless it is plain.
func show(n node) string {
	switch {
	case n.text == "*" || n.text == "~" || n.text == "%":
		count := len(n.items)
		if n.text == "%" {
			count /= 2
		}
		words := []string{n.text + strconv.Itoa(count)}
		for _, item := range n.items {
			words = append(words, show(item))
		}
		return strings.Join(words, " ")
	case len(n.text) == 1 || n.text[0] != '$' || n.text == "$-1\r\n":
		return strings.Join(strings.Fields(n.text), " ")
	case plainString.MatchString(n.name()):
		return n.name()
	default:
		return strconv.QuoteToASCII(n.name())
	}
}
