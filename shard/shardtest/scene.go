package shardtest

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/cockroachdb/datadriven"

	"github.com/miruvor/miruvor/shard"
)

// Run runs every data-driven test file in a directory and its subdirectories. With -rewrite it updates the expected
// output.
func Run(t *testing.T, dir string) {
	datadriven.Walk(t, dir, func(t *testing.T, path string) {
		// Make crypto/rand deterministic, because Raft draws its random election timeouts from it (P-18).
		cryptotest.SetGlobalRandom(t, 1)
		var s scene
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			return s.play(lines(d))
		})
	})
}

// lines returns the command lines of one datadriven test case. It reassembles the first line, which the parser has
// split into a command and arguments.
func lines(d *datadriven.TestData) []string {
	first := d.Cmd
	for _, a := range d.CmdArgs {
		first += " " + a.String()
	}
	if d.Input == "" {
		return []string{first}
	}
	return append([]string{first}, strings.Split(d.Input, "\n")...)
}

// scene is the state of a test file that is being run.
type scene struct{ group *Group }

// play runs the command lines of one test case, and returns what they print.
func (s *scene) play(block []string) string {
	for _, line := range block {
		words := strings.Fields(line)
		if err := s.do(words); err != nil {
			return fmt.Sprintf("%s: %v\n", line, err)
		}
	}
	g := s.group
	if err := g.run(); err != nil {
		return err.Error() + "\n"
	}
	text := g.output.String()
	g.output.Reset()
	if text == "" {
		return "silence\n"
	}
	return text
}

func (s *scene) do(words []string) error {
	verb := words[0]
	if verb == "group" {
		return s.begin(words[1:])
	}
	if s.group == nil {
		return fmt.Errorf("a scene begins with: group <members>")
	}
	g := s.group
	switch verb {
	case "put", "delete", "increment", "get":
		return g.post(words)
	case "remove", "promote", "demote", "fence", "transfer":
		return g.instruct(words)
	case "tick":
		return g.pass(words[1:])
	case "wait":
		return g.wait(words[1:])
	case "partition":
		return g.partition(words[1:])
	case "heal":
		clear(g.cut)
		return nil
	case "hold", "release":
		return g.holdOrRelease(verb == "hold", words[1:])
	case "flight":
		return g.tellFlight()
	}
	return g.each(verb, words[1:])
}

func (s *scene) begin(words []string) error {
	if len(words) == 0 {
		return fmt.Errorf("how many members?")
	}
	n, err := strconv.Atoi(words[0])
	if err != nil {
		return err
	}
	var c shard.Config
	for _, w := range words[1:] {
		if _, err := fmt.Sscanf(w, "rounds=%d", &c.RoundsInFlight); err != nil {
			return fmt.Errorf("%q: %w", w, err)
		}
	}
	s.group, err = NewGroup(n, c)
	return err
}

// each runs a test script's command, such as "crash", on each of the named members.
func (g *Group) each(verb string, names []string) error {
	members, err := g.some(names)
	if err != nil {
		return err
	}
	for _, m := range members {
		switch verb {
		case "elect":
			err = g.elect(m)
		case "crash":
			if m.pending > 0 {
				g.say("%d requests of %d get no response", m.pending, m.number)
			}
			m.crash()
		case "restart":
			err = g.restart(m)
		case "lose":
			err = m.lose()
		case "join":
			err = g.join(m)
		case "members":
			err = g.tellMembers(m)
		case "conf":
			err = g.tellOrders(m)
		case "compact":
			m.replica.Durable(m.replica.Status().Applied)
			m.replica.Compact(0)
		case "status":
			err = g.status(m)
		case "log":
			err = g.log(m)
		default:
			return fmt.Errorf("there is no verb %q", verb)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pass lets a number of ticks pass. The words have the form "<ticks> [of <members>]".
func (g *Group) pass(words []string) error {
	n, err := strconv.Atoi(words[0])
	if err != nil {
		return err
	}
	members := g.members
	if len(words) > 2 && words[1] == "of" {
		if members, err = g.some(words[2:]); err != nil {
			return err
		}
	}
	for range n {
		if err := g.tick(members); err != nil {
			return err
		}
	}
	return nil
}

// wait lets time pass until every request is complete.
func (g *Group) wait(words []string) error {
	n, err := strconv.Atoi(words[0])
	if err != nil {
		return err
	}
	if err := g.run(); err != nil {
		return err
	}
	for ; g.waiting() > 0 && n > 0; n-- {
		if err := g.tick(g.members); err != nil {
			return err
		}
	}
	if n := g.waiting(); n > 0 {
		g.say("%d requests have no response yet", n)
	}
	return nil
}

// partition simulates a network partition. The words "1 | 2 3", for example, separate member 1 from members 2 and 3.
func (g *Group) partition(words []string) error {
	clear(g.cut)
	side, sideOf := 0, map[int]int{}
	for _, w := range words {
		if w == "|" {
			side++
			continue
		}
		m, err := g.member(w)
		if err != nil {
			return err
		}
		sideOf[m.number] = side
	}
	for _, a := range g.members {
		for _, b := range g.members {
			g.cut[link{a.number, b.number}] = sideOf[a.number] != sideOf[b.number]
		}
	}
	return nil
}

// holdOrRelease runs a test script's commands "hold" and "release", which pause and resume an activity. Examples:
//
//	hold messages 1->2   messages from member 1 to member 2 wait
//	hold applies 1 3     members 1 and 3 apply no entries
//	hold turns 1         member 1 does no Raft processing
//	hold votes 1         member 1 does not sync its votes to disk
func (g *Group) holdOrRelease(held bool, words []string) error {
	if len(words) < 2 {
		return fmt.Errorf("hold or release what of whom?")
	}
	for _, w := range words[1:] {
		var l link
		format, into := "%d", []any{&l.from}
		if words[0] == "messages" {
			format, into = "%d->%d", []any{&l.from, &l.to}
		}
		if _, err := fmt.Sscanf(w, format, into...); err != nil {
			return fmt.Errorf("%q: %w", w, err)
		}
		g.held[hold{words[0], l}] = held
	}
	return nil
}

func (g *Group) some(names []string) ([]*member, error) {
	members := make([]*member, len(names))
	for i, name := range names {
		var err error
		if members[i], err = g.member(name); err != nil {
			return nil, err
		}
	}
	return members, nil
}

func (g *Group) member(name string) (*member, error) {
	n, err := strconv.Atoi(name)
	if err != nil || n < 1 || n > len(g.members) {
		return nil, fmt.Errorf("there is no member %q", name)
	}
	return g.members[n-1], nil
}
