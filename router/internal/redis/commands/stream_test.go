package commands_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// streamForms are commands with placeholders in capitals; see streamDrawer.fill. A form that stands
// several times is drawn more often. "~" is absent, because Redis trims by nodes of its own.
const streamForms = `
	xadd KEY NEW f v | xadd KEY NEW f v | xadd KEY NEW f v | xadd KEY NEW f LONG g 2 | xadd KEY NEW f v | xadd KEY NEW f LONG | xadd KEY ID f v
	xadd KEY nomkstream NEW f v | xadd KEY maxlen LENGTH NEW f v | xadd KEY minid = ID NEW f v | xadd KEY NEW f v g | xadd KEY maxlen 5 minid 1 NEW f v
	xadd KEY limit NUMBER NEW f v | xadd KEY maxlen ~ 1000 limit NUMBER NEW f v | xadd KEY maxlen 9 nomkstream
	xtrim KEY maxlen LENGTH | xtrim KEY minid ID | xtrim KEY maxlen 50 limit 1 | xtrim KEY limit NUMBER | xtrim KEY maxlen ~ | xtrim KEY nomkstream 1
	xdel KEY ID | xdel KEY ID ID ID | xlen KEY
	xsetid KEY NEXT | xsetid KEY NEXT entriesadded NUMBER | xsetid KEY 1 maxdeletedid 2 | xsetid KEY NEXT maxdeletedid ID entriesadded 99
	xsetid KEY 1 entriesadded
	xrange KEY - + | xrange KEY BOUND BOUND | xrange KEY BOUND + count NUMBER | xrevrange KEY BOUND BOUND | xrevrange KEY + BOUND count NUMBER
	xrange KEY - + count
	xread streams KEY ID | xread count NUMBER streams KEY KEY ID FROM | xread streams KEY FROM | xread streams KEY KEY 0 | xread noack streams KEY 0
	xread group g c streams KEY 0 | xread count 1 count 2
	xreadgroup group GROUP NAME count NUMBER streams KEY > | xreadgroup group GROUP NAME count 2 streams KEY > | xreadgroup group GROUP NAME count 1 streams KEY >
	xreadgroup group GROUP NAME noack count 1 streams KEY > | xreadgroup group GROUP NAME count NUMBER streams KEY 0 | xreadgroup group GROUP NAME streams KEY FROM
	xreadgroup count 2 group GROUP NAME streams KEY KEY > FROM | xreadgroup count 1 noack streams KEY KEY > >
	xgroup create KEY GROUP 0 mkstream | xgroup create KEY GROUP 0 mkstream | xgroup create KEY GROUP $ mkstream | xgroup create KEY GROUP FROM
	xgroup create KEY GROUP ID entriesread NUMBER mkstream | xgroup create KEY GROUP 0 other | xgroup setid KEY GROUP FROM
	xgroup setid KEY GROUP - entriesread NUMBER
	xgroup setid KEY GROUP 0 mkstream | xgroup destroy KEY h | xgroup createconsumer KEY GROUP carol | xgroup delconsumer KEY GROUP NAME
	xack KEY GROUP ID | xack KEY GROUP ID ID ID
	xpending KEY GROUP | xpending KEY GROUP - + 99 | xpending KEY GROUP BOUND BOUND NUMBER | xpending KEY GROUP - + NUMBER NAME
	xpending KEY GROUP idle IDLE - + 9 | xpending KEY GROUP idle IDLE BOUND + 9 NAME | xpending KEY GROUP idle 1 - + | xpending KEY GROUP - +
	xclaim KEY GROUP NAME IDLE ID ID ID | xclaim KEY GROUP NAME 0 ID ID ID force justid | xclaim KEY GROUP NAME 0 ID ID force idle 7200000
	xclaim KEY GROUP NAME 0 ID ID time NUMBER retrycount NUMBER | xclaim KEY GROUP NAME 0 ID lastid ID | xclaim KEY GROUP NAME 0 ID idle
	xautoclaim KEY GROUP NAME IDLE BOUND | xautoclaim KEY GROUP NAME 0 - count NUMBER | xautoclaim KEY GROUP NAME IDLE 0 justid count 2
	xautoclaim KEY GROUP NAME 0 0 count
	xinfo stream KEY | xinfo stream KEY full | xinfo stream KEY full count NUMBER | xinfo stream KEY full count | xinfo groups KEY | xinfo groups KEY
	xinfo consumers KEY GROUP`

var streamTestKeys = []string{"s", "s", "s", "{s}t", "u"}

// streamDrawer gives new entries ascending IDs, and other commands IDs near those.
type streamDrawer struct {
	forms []string
	last  int
}

func (d *streamDrawer) draw(r *rand.Rand) []string {
	args := strings.Fields(d.forms[r.IntN(len(d.forms))])
	for i, word := range args {
		args[i] = d.fill(r, word)
	}
	return args
}

func (d *streamDrawer) fill(r *rand.Rand, word string) string {
	oneOf := func(texts ...string) string { return d.fill(r, texts[r.IntN(len(texts))]) }
	switch word {
	case "KEY":
		return oneOf(streamTestKeys...)
	case "GROUP":
		return oneOf("g", "g", "g", "h")
	case "NAME":
		return oneOf("ann", "bob")
	case "LONG":
		return strings.Repeat("v", 900)
	case "NEW":
		d.last += r.IntN(2)
		return fmt.Sprint(d.last, oneOf("-*", "-*", "-*", "", "-1"))
	case "NEXT": // Redis 7.0 lets XSETID go below a deleted ID
		d.last += 2
		return fmt.Sprint(d.last)
	case "ID":
		if r.IntN(25) == 0 {
			return oneOf("0", "0-0", "", "-", "+", "x", "1-", "-1", "1-2-3", "+01-02", " 1", "18446744073709551616", "1-18446744073709551615")
		}
		return fmt.Sprint(max(0, d.last-r.IntN(6)), oneOf("", "-0", "-1"))
	case "FROM":
		return oneOf("ID", "ID", "0", "$", ">")
	case "BOUND":
		return oneOf("", "", "(") + oneOf("ID", "ID", "ID", "ID", "ID", "-", "+", "0", "18446744073709551615-18446744073709551615")
	case "LENGTH":
		return oneOf("NUMBER", "5", "8", "20")
	case "NUMBER":
		return oneOf("0", "1", "2", "2", "3", "10", "-1", "-2", "x")
	case "IDLE":
		return oneOf("0", "0", "3600000", "-1", "x")
	}
	return word
}

func streamGenerator() generator {
	d := &streamDrawer{forms: regexp.MustCompile(`\||\n`).Split(strings.TrimSpace(streamForms), -1)}
	return generator{[]string{"{s}t", "u", "u", "v"}, d.draw}
}

func TestBadStreamArgumentsMatchRedis(t *testing.T) {
	theirs, ours := redistest.Dial(t, redistest.Redis(t)), resptest.Dial(t, resptest.NewStore(), nil)
	const last = "18446744073709551615"
	for command := range strings.SplitSeq("xread block -1 streams s 0; xread block 0.5 streams s 0; "+
		"xgroup other s; xinfo other s; xadd s 5 f v; xsetid s 4; xsetid s x; xadd s 5-"+last+" f v; xadd s "+last+"-"+last+" f v; xadd s * f v; "+
		"xread streams s "+last+"-"+last+"; xgroup create s g 0 mkstream mkstream mkstream mkstream; xread block 1 streams s $", "; ") {
		redistest.Run(t, theirs, ours, []redistest.Step{{Args: strings.Fields(command)}})
	}
	resptest.Exchange(t, ours, "xadd t 5 f v; xdel t 5; xsetid t 4; xsetid t 5", "5-0 :1 -ERR +OK")
}

// The numbers are those of Redis 7.2; Redis 7.0 has others.
func TestLagIsKnownUnlessAnEntryAheadWasDeleted(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for _, step := range [][2]string{
		{"xgroup create s g $ mkstream", "$-1 lag :0"},
		{"xadd s 1 f v; xadd s 2 f v; xadd s 3 f v; xadd s 4 f v; xadd s 5 f v; xadd s 6 f v", "$-1 lag :6"},
		{"xreadgroup group g c count 1 streams s >", ":1 lag :5"},
		{"xtrim s minid 3", ":1 lag :4"},
		{"xreadgroup group g c count 1 streams s >", ":3 lag :3"},
		{"xdel s 5", ":3 lag $-1"},
		{"xreadgroup group g c streams s >", ":6 lag :0"},
	} {
		for command := range strings.SplitSeq(step[0], "; ") {
			c.Do(strings.Fields(command)...)
		}
		if got := resptest.Brief(c.Do("xinfo", "groups", "s")); !strings.HasSuffix(got, "entries-read "+step[1]) {
			t.Fatalf("after %s: %s", step[0], got)
		}
	}
}

func TestAnAutomaticIDHasTheTime(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for _, command := range []string{"xadd s * f v", "eval return(redis.call('xadd','t','*','f','v')) 1 t"} {
		ms, _, _ := strings.Cut(strings.TrimSpace(resptest.Brief(c.Do(strings.Fields(command)...))), "-")
		if n, err := strconv.ParseInt(ms, 10, 64); err != nil || time.Since(time.UnixMilli(n)).Abs() > time.Minute {
			t.Errorf("%s: the ID begins with %q", command, ms)
		}
	}
}

// Redis 7.0 cannot show this.
func TestAConsumerExistsOnceItHasAsked(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "xgroup create s g $ mkstream; xreadgroup group g ann streams s >; xclaim s g bob 0 1; xautoclaim s g eve 0 0; xinfo groups s",
		"+OK *-1 *0 *3 0-0 *0 *0 *1 *12 name g consumers :3 pending :0 last-delivered-id 0-0 entries-read $-1 lag :0")
	if got := resptest.Brief(c.Do("xinfo", "consumers", "s", "g")); strings.Count(got, "inactive :-1") != 3 {
		t.Error(got)
	}
}

// Redis sends this form to its replicas, and refuses it from clients.
func TestExactTrimmingIgnoresALimit(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do("eval", "for i = 1, 9 do redis.call('xadd', 's', i, 'f', i) end", "1", "s")
	resptest.Exchange(t, c, "xtrim s minid = 4 limit 1; xadd s maxlen = 2 limit 1 10 f v; xlen s", ":3 10-0 :2")
}

func TestRoughTrimmingKeepsUpToAHundredMore(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do("eval", "for i = 1, 250 do redis.call('xadd', 's', 'maxlen', '~', 20, '*', 'f', i) end", "1", "s")
	resptest.Exchange(t, c, "xlen s; xtrim s maxlen ~ 0", ":50 :50")
}
