package router_test

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	spread "github.com/miruvor/miruvor/shard/write/layout"
)

// layout is a way in which an application's keys lie in the shards.
type layout struct {
	name      string          // as the reference calls it
	namespace *pdpb.Namespace // nil for the root
	prefix    string          // begins each key
}

// The prefixes have the same length, so that replies differ in nothing else.
const tagged, untagged = "{t}", "(t)"

// The first layout gives the replies that the others must match.
var layouts = []layout{
	{"one shard", &pdpb.Namespace{Id: 1, Name: "one"}, untagged},
	{"tag", &pdpb.Namespace{Id: 2, Name: "tag", Spread: true}, tagged},
	{"spread", &pdpb.Namespace{Id: 3, Name: "created", Spread: true}, untagged},
	{"spread", &pdpb.Namespace{Id: 4, Name: "concurrent", Spread: true, ConcurrentPipelines: true}, untagged},
	{"root", nil, untagged},
}

func (l layout) user() string { return "admin-" + l.namespace.GetName() }

// sending is a way to send the commands of a case. Each lets them share other requests and commits (X43).
type sending string

const (
	oneByOne       sending = "one by one"
	pipelined      sending = "in a pipeline"
	betweenScripts sending = "in a pipeline with scripts"
)

// X44. The format of the cases is described at the top of their file.
func TestRedisRepliesAreTheSameInEveryLayout(t *testing.T) {
	listed := listedDifferences(t, "Redis")
	unused := maps.Clone(listed)
	for _, c := range readLayoutCases(t) {
		rowName, _, _ := strings.Cut(c.name, ": ")
		row := listed[rowName]
		delete(unused, rowName)
		t.Run(c.name, func(t *testing.T) {
			if c.slow {
				slowtest.Skip(t)
			}
			h := serveLayouts(t, 4)
			addr := h.Router.RedisAddr()
			want := c.run(t, addr, layouts[0], oneByOne)
			row.checkDryRun(t, h)
			for i, s := range c.steps {
				if strings.HasPrefix(want[i], "-") != s.fails {
					t.Errorf("%.100q in one shard: %.200q", s.args, want[i])
				}
			}
			for i, l := range layouts {
				for _, how := range c.sendings {
					if i == 0 && how == oneByOne {
						continue
					}
					switch difference, isListed := c.compare(want, c.run(t, addr, l, how)), slices.Contains(row.layouts, l.name); {
					case difference != "" && !isListed:
						t.Errorf("%s (%s), %s: %s", l.name, l.user(), how, difference)
					case difference == "" && isListed:
						t.Errorf("%s, %s: the reference lists a difference, but there is none", l.name, how)
					}
				}
			}
		})
	}
	for name := range unused {
		t.Errorf("the reference lists the difference %q, which has no case", name)
	}
}

func TestEveryRedisCommandHasACaseForTheLayouts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		used := map[string]bool{}
		for _, c := range readLayoutCases(t) {
			for _, s := range c.steps {
				used[s.args[0]], used[strings.Join(s.args[:min(2, len(s.args))], "|")] = true, true
			}
		}
		c := redistest.Dial(t, livetest.Open(t, 1, router.Config{}).Router.RedisAddr())
		names := regexp.MustCompile(`(?m)^[a-z][^\r]*`).FindAllString(c.Do("command", "list"), -1)
		if missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return used[name] }); len(missing) > 0 || len(names) == 0 {
			t.Errorf("of %d commands, %s has no case with %v", len(names), layoutCasesFile, missing)
		}
	})
}

func TestTheDryRunLearnsOfTheCallsOfAQueue(t *testing.T) {
	for calls, want := range map[string]spread.KeyUse{
		"eval return 2 wait active":                 spread.Scripts,
		"multi; sadd queues a; lpush a job; exec":   spread.Multis,
		"lpush a job; brpop a b 1":                  spread.QueueCommands,
		"zunionstore a 1 b":                         spread.QueueCommands,
		"xread streams a b 0 0":                     spread.QueueCommands,
		"eval return 2 {q}wait {q}active":           "",
		"multi; incr a; expire a 9; exec":           "",
		"lpush a job; lpush b job; mget a b; del a": "",
		"lmove {q}a {q}b left left":                 "",
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			h := serveLayouts(t, 4)
			parseLayoutCase("queue\n"+calls).run(t, h.Router.RedisAddr(), layouts[0], pipelined)
			var got spread.KeyUse
			for _, use := range h.Router.SpreadReport(layouts[0].namespace.Id).SpreadRangeUses {
				got += spread.KeyUse(use.Kind)
			}
			if got != want {
				t.Errorf("%s: the router reports %q", calls, got)
			}
		})
	}
}

// serveLayouts starts a router with an administrator for each layout.
func serveLayouts(t *testing.T, shards int) *livetest.Fixture {
	secret, err := access.HashPassword("pw", 1)
	if err != nil {
		t.Fatal(err)
	}
	policy := &pdpb.AccessPolicy{Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED}
	for _, l := range layouts {
		user := &pdpb.User{Name: l.user(), Namespace: l.namespace.GetName(), Roles: []string{access.RoleAdmin}, Passwords: []*pdpb.Secret{secret}}
		policy.Users = append(policy.Users, user)
		if l.namespace != nil {
			policy.Namespaces = append(policy.Namespaces, l.namespace)
		}
	}
	h := &livetest.Fixture{Cluster: routertest.New(t, 3, shards)}
	h.Serve(t, router.Config{
		RedisAllowFlush: true, Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy},
		DefaultTimeout: time.Minute, // The largest cases take seconds on busy cores.
	})
	waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
	return h
}

// listedDifference is what the reference says about a case. It is zero for a case that is the same in every layout.
type listedDifference struct {
	layouts []string
	// stopsSpreading says that the dry run of a spreading names the case's calls.
	stopsSpreading bool
}

// listedDifferences returns the differences of a protocol, by the name of their case.
func listedDifferences(t *testing.T, protocol string) map[string]listedDifference {
	listed := map[string]listedDifference{}
	for _, cells := range tableOfLimits(t, "| case | protocols | differs in | dry run | how |") {
		if slices.Contains(strings.Split(cells[1], ", "), protocol) {
			listed[cells[0]] = listedDifference{strings.Split(cells[2], ", "), cells[3] == "names it"}
		}
	}
	return listed
}

// checkDryRun follows the run of a case in one shard.
func (d listedDifference) checkDryRun(t *testing.T, h *livetest.Fixture) {
	got := h.Router.SpreadReport(layouts[0].namespace.Id).SpreadExcesses
	if (len(got) > 0) != d.stopsSpreading {
		t.Errorf("unlike the reference, the router reports that a spreading would refuse %v", got)
	}
	for _, e := range got {
		if e.Largest <= e.Allowed {
			t.Errorf("the router reports a call that is within its limit: %v", e)
		}
	}
}

// tableOfLimits returns the cells of the table with that heading in the reference.
func tableOfLimits(t *testing.T, heading string) (cells [][]string) {
	page, err := os.ReadFile("../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rows, found := strings.Cut(string(page), "\n"+heading+"\n")
	if !found {
		t.Fatalf("the reference has no table %q", heading)
	}
	rows, _, _ = strings.Cut(rows, "\n\n")
	for _, row := range strings.Split(rows, "\n")[1:] {
		cells = append(cells, strings.Split(strings.Trim(row, "| "), " | "))
	}
	return cells
}

const layoutCasesFile = "testdata/layouts.txt"

type layoutCase struct {
	name     string
	slow     bool
	sendings []sending
	steps    []layoutStep
}

type layoutStep struct {
	args          []string
	fails, varies bool
	waits         bool // the command is sent only when all earlier replies have arrived
}

// replySizes exceed, with their counts, what a shard keeps of a result and what a transaction returns.
var replySizes = []struct{ count, bytes int }{{100, 1000}, {3, 40_000}, {10, 1 << 20}}

func readLayoutCases(t *testing.T) (cases []layoutCase) {
	text, err := os.ReadFile(layoutCasesFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, section := range strings.Split(string(text), "\n== ")[1:] {
		if !strings.Contains(section, "$size") {
			cases = append(cases, parseLayoutCase(section))
			continue
		}
		for _, size := range replySizes {
			c := parseLayoutCase(strings.NewReplacer("$count", strconv.Itoa(size.count), "$size", strconv.Itoa(size.bytes)).Replace(section))
			c.sendings = c.sendings[1:] // the other cases compare single commands
			c.slow = size.count*size.bytes > 1<<20
			cases = append(cases, c)
		}
	}
	return cases
}

var (
	repeatedLine = regexp.MustCompile(`^(\d+) times: `)
	wordOfCase   = regexp.MustCompile(`"[^"]*"|\S+`)
	paddedWord   = regexp.MustCompile(`^<(\d+)>$`)
)

func parseLayoutCase(section string) layoutCase {
	title, body, _ := strings.Cut(section, "\n")
	name, options, _ := strings.Cut(title, " [")
	c := layoutCase{name: name, slow: strings.Contains(options, "slow"), sendings: []sending{oneByOne, pipelined, betweenScripts}}
	switch {
	case strings.Contains(options, "one by one"):
		c.sendings = c.sendings[:1]
	case strings.Contains(options, "no scripts"):
		c.sendings = c.sendings[:2]
	}
	waits := false
	for line := range strings.Lines(strings.ReplaceAll(body, "\n  ", " ")) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			waits = true
			continue
		}
		times := 1
		if m := repeatedLine.FindStringSubmatch(line); m != nil {
			times, _ = strconv.Atoi(m[1])
			line = line[len(m[0]):]
		}
		for i := range times {
			for command := range strings.SplitSeq(strings.ReplaceAll(line, "$i", strconv.Itoa(i)), "; ") {
				s := parseLayoutStep(command, i)
				s.waits, waits = waits, false
				c.steps = append(c.steps, s)
			}
		}
	}
	return c
}

func parseLayoutStep(command string, index int) layoutStep {
	var s layoutStep
	command, s.fails = strings.CutPrefix(command, "!")
	command, s.varies = strings.CutPrefix(command, "~")
	for _, word := range wordOfCase.FindAllString(command, -1) {
		if m := paddedWord.FindStringSubmatch(word); m != nil {
			bytes, _ := strconv.Atoi(m[1])
			word = fmt.Sprintf("%04d", index) + strings.Repeat("x", bytes-4)
		}
		s.args = append(s.args, strings.ReplaceAll(strings.Trim(word, `"`), `\n`, "\n"))
	}
	return s
}

// run runs the case on a new connection and an empty namespace, and returns the replies.
func (c layoutCase) run(t *testing.T, addr string, l layout, how sending) (replies []string) {
	conn := redistest.Dial(t, addr)
	defer conn.Close()
	if got := conn.Do("auth", l.user(), "pw") + conn.Do("flushall"); got != "+OK\r\n+OK\r\n" {
		t.Fatalf("%s: %q", l.user(), got)
	}
	for rest := c.steps; len(rest) > 0; {
		n := 1
		for how != oneByOne && n < len(rest) && !rest[n].waits {
			n++
		}
		var pipeline strings.Builder
		for _, s := range rest[:n] {
			args := slices.Clone(s.args)
			for i := range args {
				args[i] = strings.ReplaceAll(args[i], "@", l.prefix)
			}
			pipeline.WriteString(redistest.Encode(args...))
			if how == betweenScripts {
				pipeline.WriteString(redistest.Encode("eval", "return redis.call('exists', KEYS[1], KEYS[2])", "2", l.prefix+"no", l.prefix+"none"))
			}
		}
		conn.Send(pipeline.String())
		for range n {
			replies = append(replies, strings.ReplaceAll(conn.Answer(), tagged, untagged))
			if how != betweenScripts {
				continue
			}
			if got := conn.Answer(); got != ":0\r\n" {
				t.Errorf("%s: a script between the commands got %q", l.user(), got)
			}
		}
		rest = rest[n:]
	}
	return replies
}

// compare describes the first difference between the replies of two runs, or returns "".
func (c layoutCase) compare(want, got []string) string {
	for i, s := range c.steps {
		if (s.varies && got[i][0] == want[i][0]) || redistest.Differ(s.args, want[i], got[i]) == "" {
			continue
		}
		return fmt.Sprintf("command %d, %.60q: %.300q, want %.100q", i, s.args, got[i], want[i])
	}
	return ""
}
