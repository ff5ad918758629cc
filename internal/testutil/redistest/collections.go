package redistest

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// ThreeWays generates n random commands, including some that work on keys of any type. The returned steps run these
// commands three times: one by one, in transactions, and in scripts. Each run begins with FLUSHALL. The scripts omit
// the commands in notInScripts.
func ThreeWays(seed uint64, n int, keys []string, draw func(*rand.Rand) []string, notInScripts ...string) (steps []Step) {
	r := rand.New(rand.NewPCG(seed, 3))
	var groups [][]Step
	for drawn := 0; drawn < n; {
		group := make([]Step, 1+r.IntN(6))
		for i := range group {
			group[i] = onAnyKey(r, keys)
			if r.IntN(10) > 0 {
				group[i] = Step{Args: draw(r)}
			}
		}
		groups = append(groups, group)
		drawn += len(group)
	}
	scripted := func(group []Step) []Step {
		return inScript(slices.DeleteFunc(slices.Clone(group), func(s Step) bool { return slices.Contains(notInScripts, s.Args[0]) }))
	}
	for _, way := range []func([]Step) []Step{oneByOne, inTransaction, scripted} {
		steps = append(steps, words("flushall"))
		for _, group := range groups {
			steps = append(steps, way(group)...)
		}
	}
	return steps
}

func onAnyKey(r *rand.Rand, keys []string) Step {
	form := one(r, []string{
		"del K", "del K", "unlink K L", "type K", "type K", "exists K L", "expire K 1000", "persist K", "ttl K", "expire K -1",
		"rename K L", "renamenx K L", "copy K L", "copy K L replace", "get K", "mget K L", "strlen K", "setnx K 1", "set K 1 xx keepttl",
	})
	return words(strings.NewReplacer("K", one(r, keys), "L", one(r, keys)).Replace(form))
}

func oneByOne(group []Step) []Step { return group }

func inTransaction(group []Step) []Step {
	steps := append([]Step{words("multi")}, group...)
	return append(steps, Step{Args: []string{"exec"}, Inner: group})
}

// inScript wraps a group of commands in one EVAL. The EVAL passes only a dummy key in KEYS, so it tests a script that
// accesses keys without declaring them.
func inScript(group []Step) []Step {
	s := Step{Args: []string{"eval", runAll, "1", fmt.Sprint("declared", len(group))}, Inner: group}
	for _, inner := range group {
		s.Args = append(append(s.Args, strconv.Itoa(len(inner.Args))), inner.Args...)
	}
	return []Step{s}
}

// Succeeded returns the commands of this test step that succeeded, given the server's reply. A step has several
// commands if it is an EXEC or a script.
func (s Step) Succeeded(answer string) (commands [][]string) {
	if strings.HasPrefix(answer, "-") || answer == "+QUEUED\r\n" {
		return nil
	}
	if s.Inner == nil {
		return [][]string{s.Args}
	}
	_, replies, _ := strings.Cut(answer, "\r\n")
	rest := bufio.NewReader(strings.NewReader(replies))
	for _, inner := range s.Inner {
		var reply []byte
		if readAnswer(rest, &reply) == nil {
			commands = append(commands, inner.Succeeded(string(reply))...)
		}
	}
	return commands
}
