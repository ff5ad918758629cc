package chaos

import (
	"fmt"
	"math/rand/v2"

	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// These are the numbers of shared keys in the default workload. A register is a key that clients overwrite, and a
// counter is a key that they increment.
const (
	registers = 6
	counters  = 3
)

// Clients pick their calls at random from these lists. A call that is listed several times is picked more often.
//
// registerCalls is for keys that are overwritten. history.Swap stands for a compare-and-swap, which may compare
// either the version or the value. Both forms have the same effect, because each written value is unique.
//
// counterCalls is for keys that are incremented. history.Take deletes such a key, and so resets the count.
var (
	registerCalls = []history.Call{
		history.Read, history.Read, history.Read, history.Put, history.Put, history.Create, history.Create, history.Replace,
		history.Swap, history.Swap, history.Swap, history.Exchange, history.Delete, history.Take,
	}
	counterCalls = []history.Call{
		history.Read, history.Read, history.Read, history.Read,
		history.Increment, history.Increment, history.Increment, history.Increment, history.Increment, history.Take,
	}
)

// draw returns a random call that the protocol supports.
func (g *callerGroup) draw(r *rand.Rand, d protocols.Client, last memory) history.Input {
	if r.IntN(3) == 0 {
		return history.Input{Key: counterKey(g.round, r.IntN(counters)), Call: counterCalls[r.IntN(len(counterCalls))], Value: 1}
	}
	in := history.Input{Key: registerKey(g.round, r.IntN(registers)), Call: registerCalls[r.IntN(len(registerCalls))]}
	for !d.Can(in.Call) {
		in.Call = registerCalls[r.IntN(len(registerCalls))]
	}
	if in.Call == history.Read || in.Call == history.Delete || in.Call == history.Take {
		return in
	}
	in.Value = g.values.Add(1)
	if in.Call == history.Swap {
		seen := last[in.Key]
		in.From = seen.Value
		if r.IntN(2) == 0 {
			in.Version = seen.Version
		}
	}
	return in
}

// memory maps each key to the last result that one client has seen for it.
type memory map[string]history.Output

func (m memory) note(in history.Input, out history.Output, err error) {
	switch {
	case err != nil:
	case in.Call == history.Read:
		m[in.Key] = out
	case in.Call == history.Delete || in.Call == history.Take:
		delete(m, in.Key)
	case out.Held || in.Call == history.Exchange:
		m[in.Key] = history.Output{Value: in.Value, Version: out.Version}
	}
}

func keys(round int) []string {
	var all []string
	for i := range registers {
		all = append(all, registerKey(round, i))
	}
	for i := range counters {
		all = append(all, counterKey(round, i))
	}
	for i := range hammers {
		all = append(all, hammerKey(round, i))
	}
	return all
}

func registerKey(round, i int) string { return fmt.Sprintf("round/%d/register/%d", round, i) }
func counterKey(round, i int) string  { return fmt.Sprintf("round/%d/counter/%d", round, i) }
func hammerKey(round, i int) string   { return fmt.Sprintf("round/%d/hammer/%d", round, i) }
