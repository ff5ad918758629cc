package daemons

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

var showCosts = flag.Bool("costs", false, "log what each Redis command costs")

const (
	costsPage = "docs/reference/redis-costs.md"

	fewElements, growth = 10, 1000
	// A cost may grow by slackFactor beyond its complexity, and then by slackRecords and slackBytes. That covers some paths
	// through a tree, or a few chunks of a string. All large data but a HyperLogLog has at least 400 KB.
	slackFactor, slackRecords, slackBytes = 3, 32, 56 << 10
)

// A way is how a command is sent, by its name in the reference. Each takes another path through the router.
type way string

const (
	alone    way = "alone"
	inMulti  way = "transaction"
	inScript way = "script"
)

// sample is one measurement of a case.
type sample struct {
	data, name string
	way        way
	linear     bool
	cost       cost
}

func TestCommandsCostWhatRedisDocuments(t *testing.T) {
	slowtest.Skip(t)
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &survey{t: t}
		s.meter, s.conn = startMetered(t)
		small := s.measureAll(fewElements)
		s.checkEveryCommandIsIn(small)
		exceptions := readExceptions(t)
		for i, large := range s.measureAll(growth * fewElements) {
			if *showCosts {
				t.Logf("%s, %s, %s: %v, then %v", large.data, large.name, large.way, small[i].cost, large.cost)
			}
			for _, r := range []resource{reads, writes, traffic} {
				if from, to := small[i].cost[r], large.cost[r]; large.outgrows(from, to) && !exceptions.excuse(large, r) {
					t.Errorf("%s, %s, %s: %s rose from %+v to %+v: mend that, or list it in %s", large.data, large.name, large.way, r, from, to, costsPage)
				}
			}
		}
		for e, holds := range exceptions {
			if !holds {
				t.Errorf("%s has an exception that does not hold: %+v", costsPage, e)
			}
		}
	})
}

func (s sample) outgrows(small, large amount) bool {
	factor := slackFactor
	if s.linear {
		factor *= growth
	}
	if s.name == "RANDOMKEY" { // It reads a random number of pages, but never a fifth of the large database.
		return large.records > growth*fewElements/5
	}
	return large.records > factor*small.records+slackRecords || large.bytes > factor*small.bytes+slackBytes
}

// survey runs the cases.
type survey struct {
	t     *testing.T
	meter *meter
	conn  *redistest.Conn

	serial int // the value of $new
}

func (s *survey) measureAll(n int) (samples []sample) {
	s.serial = 1000
	for _, d := range datasets() {
		s.do([]string{"flushall"})
		full, intact := 0, false
		measure := func(c string, w way, linear bool) {
			if !intact {
				s.do([]string{"del", "k"})
				s.do(d.fill(n)...)
				full = s.length(d)
			}
			if d.length != "" {
				s.do([]string{"expire", "k", "90000"}, []string{"persist", "k"}) // A new version outdates the router's cache.
			}
			spent := s.measure(c, w, n)
			samples = append(samples, sample{d.name, nameOf(c), w, linear, spent})
			intact = spent[writes].records == 0 || s.length(d) > full/2
		}
		for _, c := range splitCases(d.flat) {
			for _, w := range s.waysOf(c) {
				measure(c, w, false)
			}
		}
		for _, c := range splitCases(d.linear) {
			measure(c, alone, true)
		}
	}
	return samples
}

func splitCases(cases string) []string {
	return strings.FieldsFunc(cases, func(r rune) bool { return r == '|' || r == '\n' })
}

func nameOf(c string) string {
	return strings.Join(slices.DeleteFunc(strings.Fields(c), func(word string) bool { return word == strings.ToLower(word) }), " ")
}

func (s *survey) length(d dataset) (n int) {
	if d.length != "" {
		fmt.Sscanf(s.do(strings.Fields(d.length)), ":%d", &n)
	}
	return n
}

func (s *survey) waysOf(c string) []way {
	if s.hasFlag(strings.Fields(nameOf(c))[0], "noscript") {
		return []way{alone}
	}
	return []way{alone, inMulti, inScript}
}

func (s *survey) hasFlag(command, name string) bool {
	return strings.Contains(s.conn.Do("command", "info", command), "+"+name+"\r\n")
}

func (s *survey) measure(c string, w way, n int) cost {
	s.serial++
	var args []string
	for command := range strings.SplitSeq(c, ";") {
		var reply string
		if args != nil {
			_, reply, _ = strings.Cut(strings.TrimSuffix(s.do(args), "\r\n"), "\r\n")
		}
		words := strings.NewReplacer("$first", element(0), "$mid", element(n/2), "$half", strconv.Itoa(n/2),
			"$new", strconv.Itoa(s.serial), "$reply", reply, "$script", "return redis.call('get', KEYS[1])", "$library", costsLibrary)
		args = strings.Fields(command)
		for i := range args {
			args[i] = words.Replace(args[i])
		}
	}
	defer s.do([]string{"unwatch"})
	s.meter.settle()
	switch w {
	case alone:
		s.do(args)
	case inMulti:
		s.do([]string{"multi"}, args, []string{"exec"})
	case inScript:
		s.do(append([]string{"eval", "return redis.call(unpack(ARGV))", "1", "k"}, args...))
	}
	return s.meter.take()
}

// do sends a pipeline, and returns its last reply. No command may fail, since a refusal would pass for cheap.
func (s *survey) do(commands ...[]string) (reply string) {
	var pipeline strings.Builder
	for _, args := range commands {
		pipeline.WriteString(redistest.Encode(args...))
	}
	s.conn.Send(pipeline.String())
	for _, args := range commands {
		if reply = s.conn.Answer(); strings.HasPrefix(strings.TrimPrefix(reply, "*1\r\n"), "-") {
			s.t.Errorf("%.40q: %s", args[:min(len(args), 8)], reply)
		}
	}
	return reply
}

// checkEveryCommandIsIn walks the router's table of commands.
func (s *survey) checkEveryCommandIsIn(samples []sample) {
	covered := strings.Fields(alwaysRefused + " multi exec")
	for _, measured := range samples {
		words := strings.Fields(strings.ToLower(measured.name))
		covered = append(covered, words[0], strings.Join(words[:min(2, len(words))], "|"))
	}
	served := regexp.MustCompile(`[a-z]\S*`).FindAllString(s.conn.Do("command", "list"), -1)
	if !slices.Contains(served, "xinfo|stream") {
		s.t.Fatalf("COMMAND LIST lacks subcommands: %v", served)
	}
	for _, name := range served {
		parent, sub, _ := strings.Cut(name, "|")
		if !slices.Contains(covered, name) && sub != "help" && !slices.Contains(strings.Fields(dataless), parent) {
			s.t.Errorf("%s has no case: add one to costs_cases_test.go", name)
		}
	}
}

// exception is a cost that the reference admits to grow with the data. An empty name stands for all cases.
type exception struct {
	data, name string
	way        way
	resource   resource
}

// exceptions tells of each exception whether it was seen to hold.
type exceptions map[exception]bool

// readExceptions takes every combination of the lists in a row of the reference's table.
func readExceptions(t *testing.T) exceptions {
	page, err := os.ReadFile("../../../../" + costsPage)
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| data | commands | sent | what grows | why |\n")
	list := func(cell string) []string {
		return strings.Split(strings.NewReplacer("`", "", "most commands", "", "any way", "alone, transaction, script").Replace(cell), ", ")
	}
	all := exceptions{}
	for _, row := range regexp.MustCompile(`(?m)^\| (.+) \| (.+) \| (.+) \| (.+) \| .+ \|$`).FindAllStringSubmatch(table, -1) {
		for _, data := range list(row[1]) {
			for _, name := range list(row[2]) {
				for _, w := range list(row[3]) {
					for _, r := range list(row[4]) {
						all[exception{data, name, way(w), resource(r)}] = false
					}
				}
			}
		}
	}
	return all
}

// excuse reports whether an exception covers a growth. A linear case has no exceptions.
func (all exceptions) excuse(s sample, r resource) bool {
	for _, name := range []string{s.name, ""} {
		e := exception{s.data, name, s.way, r}
		if _, listed := all[e]; listed && !s.linear {
			all[e] = true
			return true
		}
	}
	return false
}
