package redistest

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// InDatabase returns a copy of the steps in which db replaces each mention of database 0.
func InDatabase(db int, steps []Step) (changed []Step) {
	for _, s := range steps {
		s.Args = slices.Clone(s.Args)
		for i := 1; i < len(s.Args); i++ {
			if s.Args[i] == "0" && (s.Args[i-1] == "select" || s.Args[i-1] == "db") {
				s.Args[i] = strconv.Itoa(db)
			}
		}
		changed = append(changed, s)
	}
	return changed
}

// databaseForms are the templates for the random commands that the function Databases generates. K stands for a key,
// and D for a database.
var databaseForms = strings.Split("select D; select D; set K 1; set K 2 ex 1000; rpush K a b; sadd K a; del K; type K; ttl K; get K; lrange K 0 -1; "+
	"move K D; move K D; copy K K db D; copy K K db D replace; rename K K; sort K by nosort get *; lmpop 2 K K left; "+
	"keys *; keys [ab]; scan 0 count 100; scan 0 count 100 type list; dbsize; dbsize; randomkey; flushdb", "; ")

// Databases generates about n random commands that use several Redis databases and list their keys. Some of the
// commands run in transactions or scripts.
func Databases(seed uint64, n int) []Step {
	r := rand.New(rand.NewPCG(seed, 3))
	draw := func() Step {
		if r.IntN(150) == 0 {
			return words("flushall")
		}
		s := words(one(r, databaseForms))
		for i, arg := range s.Args {
			switch arg {
			case "K":
				s.Args[i] = one(r, []string{"a", "b", "{tag}c"})
			case "D":
				s.Args[i] = one(r, []string{"0", "0", "1", "1", "10", "15", "16", "-1", "x"})
			}
		}
		return s
	}
	steps := []Step{words("flushall")}
	for len(steps) < n {
		inner := make([]Step, 1+r.IntN(6))
		for i := range inner {
			inner[i] = draw()
		}
		switch r.IntN(4) {
		case 0:
			steps = slices.Concat(steps, []Step{words("multi")}, inner, []Step{{Args: []string{"exec"}, Inner: inner}})
		case 1: // check that a watched key stays tied to its database after a SELECT
			steps = slices.Concat(steps, []Step{words("set a 1"), words("watch a"), words("select " + strconv.Itoa(r.IntN(2))), words("set a 2")},
				[]Step{words("multi")}, inner, []Step{{Args: []string{"exec"}, Inner: inner}})
		case 2:
			script := Step{Args: []string{"eval", runAll, "0"}, Inner: inner}
			for _, s := range inner {
				script.Args = append(append(script.Args, strconv.Itoa(len(s.Args))), s.Args...)
			}
			steps = append(steps, script)
		default:
			steps = append(steps, inner...)
		}
	}
	return steps
}

// pipelineSteps is the maximum number of commands in one pipeline. The test reads no reply until it has sent the
// whole pipeline, so all replies must fit into the socket's buffer.
const pipelineSteps = 24

// RunPipelined is like Run, but sends several steps at a time as a pipeline.
func RunPipelined(t testing.TB, theirs, ours *Conn, steps []Step) {
	t.Helper()
	for done := 0; done < len(steps); {
		part := steps[done:min(done+pipelineSteps, len(steps))]
		if at := slices.IndexFunc(part, func(s Step) bool { return s.Pause }); at >= 0 {
			part = part[:at+1]
		}
		var pipeline strings.Builder
		for _, s := range part {
			pipeline.WriteString(Encode(s.Args...))
		}
		theirs.Send(pipeline.String())
		ours.Send(pipeline.String())
		for _, s := range part {
			if diff := s.differ(theirs.Answer(), ours.Answer()); diff != "" {
				t.Fatalf("step %d of a pipeline, %q: %s\nafter %s", done, s.Args, diff, history(steps[:done]))
			}
			done++
		}
		if part[len(part)-1].Pause {
			time.Sleep(pause)
		}
	}
}
