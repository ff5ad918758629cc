package shardtest

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// post runs a line of a test script that sends a request to a member. In the forms below, "via 1" selects member 1,
// and "1|2" is a single version. "previous" asks for the key's old value.
//
//	put k=v [if absent|present|value=x|version=1|2] [previous] via 1
//	delete k [if ...] [previous] via 1
//	increment k by -3 via 1
//	get k via 1
func (g *Group) post(words []string) error {
	n := len(words)
	if n < 4 || words[n-2] != "via" {
		return fmt.Errorf("a request ends with: via <member>")
	}
	m, err := g.member(words[n-1])
	if err != nil {
		return err
	}
	if m.replica == nil {
		return fmt.Errorf("member %d is down", m.number)
	}
	if words[0] == "get" {
		g.get(m, words[1])
		return nil
	}
	c, err := parseCommand(words[:n-2])
	if err != nil {
		return err
	}
	m.pending++
	m.replica.Propose(&fsm.Proposal{Command: c, Done: func(p *fsm.Proposal) {
		m.pending--
		g.say("%s %s: %s", words[0], c.Key, outcome(p))
	}})
	return nil
}

func (g *Group) get(m *member, key string) {
	m.pending++
	m.replica.Read(&shard.Read{Done: func(q *shard.Read) {
		m.pending--
		g.say("get %s: %s", key, m.read(q, key))
	}})
}

// read looks up a key in the member's engine, and returns the result as text for the test's output.
func (m *member) read(q *shard.Read, key string) string {
	if q.Failure != nil {
		return failure(q.Failure)
	}
	view, err := m.engine.View(m.engine.Spaces()[1])
	if err != nil {
		return err.Error()
	}
	defer view.Release()
	value, ok, err := view.Get(keys.AppendData(nil, []byte(key)))
	if err != nil {
		return err.Error()
	}
	if !ok {
		return "not found"
	}
	r, err := keys.ParseRecord(value)
	if err != nil {
		return err.Error()
	}
	return record(&r)
}

func parseCommand(words []string) (command.Command, error) {
	var c command.Command
	key, value, _ := strings.Cut(words[1], "=")
	c.Key = []byte(key)
	switch words[0] {
	case "put":
		c.Kind, c.Value = command.Put, []byte(value)
	case "delete":
		c.Kind = command.Delete
	case "increment":
		c.Kind = command.Increment
	}
	for i := 2; i < len(words); i++ {
		var err error
		switch {
		case words[i] == "previous":
			c.ReturnPrevious = true
		case words[i] == "if" && i+1 < len(words):
			i++
			c.Condition, err = parseCondition(words[i])
		case words[i] == "by" && i+1 < len(words):
			i++
			c.Number, err = strconv.ParseInt(words[i], 10, 64)
		default:
			err = fmt.Errorf("what does %q mean?", words[i])
		}
		if err != nil {
			return c, err
		}
	}
	return c, c.Validate()
}

func parseCondition(word string) (command.Condition, error) {
	name, value, _ := strings.Cut(word, "=")
	switch name {
	case "absent":
		return command.Condition{Guard: command.IfAbsent}, nil
	case "present":
		return command.Condition{Guard: command.IfPresent}, nil
	case "value":
		return command.Condition{Guard: command.IfValue, Value: []byte(value)}, nil
	case "version":
		var generation, sequence uint64
		_, err := fmt.Sscanf(value, "%d|%d", &generation, &sequence)
		return command.Condition{Guard: command.IfVersion, Version: generation<<48 | sequence}, err
	}
	return command.Condition{}, fmt.Errorf("there is no condition %q", word)
}

func outcome(p *fsm.Proposal) string {
	out := &p.Outcome
	var text []string
	switch {
	case p.Failure != nil:
		return failure(p.Failure)
	case out.Refusal != 0:
		return refusals[out.Refusal]
	case !out.Applied:
		text = append(text, "the condition does not hold")
	case p.Command.Kind == command.Increment:
		text = append(text, fmt.Sprintf("%d, version %s", out.Sum, version(out.Version)))
	case p.Command.Kind == command.Delete && !out.Existed:
		text = append(text, "nothing to delete")
	case p.Command.Kind == command.Delete:
		text = append(text, "deleted")
	default:
		text = append(text, "version "+version(out.Version))
	}
	if out.Previous != nil {
		text = append(text, "was "+record(out.Previous))
	}
	return strings.Join(text, "; ")
}

var refusals = map[effect.Refusal]string{
	effect.NotInteger: "not an integer", effect.NotNumber: "not a number",
	effect.Overflow: "the sum leaves the range", effect.TooLarge: "too large",
}

func failure(d *kvpb.ErrorDetail) string {
	text := fmt.Sprintf("%s: %s", d.Kind.Word(), d.Message)
	if d.Leader != nil {
		text += fmt.Sprintf("; store %d does", d.Leader.Store)
	}
	return text
}

func record(r *keys.Record) string {
	return fmt.Sprintf("%s, version %s", r.Value, version(r.Version))
}

// version formats a version as "generation|sequence".
func version(v uint64) string { return fmt.Sprintf("%d|%d", v>>48, v&(1<<48-1)) }
