package history

import (
	"math"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// The checker must reject histories that are not linearizable.
func TestTheCheckerFindsPlantedBugs(t *testing.T) {
	op := func(begin, end int64, in Input, out Output) porcupine.Operation {
		return porcupine.Operation{Call: begin, Return: end, Input: in, Output: out}
	}
	const never = math.MaxInt64
	for name, test := range map[string]struct {
		legal bool
		calls []porcupine.Operation
	}{
		"a lost write": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true}),
			op(2, 3, Input{Call: Read}, Output{}),
		}},
		"a stale read": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true}),
			op(2, 3, Input{Call: Put, Value: 8}, Output{Held: true}),
			op(4, 5, Input{Call: Read}, Output{Held: true, Value: 7}),
		}},
		"an increment applied twice": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Increment, Value: 1}, Output{Held: true, Value: 1}),
			op(2, 3, Input{Call: Read}, Output{Held: true, Value: 2}),
		}},
		"two swaps that both held": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true}),
			op(2, 5, Input{Call: Swap, From: 7, Value: 8}, Output{Held: true}),
			op(2, 5, Input{Call: Swap, From: 7, Value: 9}, Output{Held: true}),
		}},
		"an increment told twice": {false, []porcupine.Operation{
			op(0, 5, Input{Call: Increment, Value: 1}, Output{Held: true, Value: 1}),
			op(0, 5, Input{Call: Increment, Value: 1}, Output{Held: true, Value: 1}),
		}},
		"two that found the key absent": {false, []porcupine.Operation{
			op(0, 5, Input{Call: Create, Value: 7}, Output{Held: true}),
			op(0, 5, Input{Call: Create, Value: 8}, Output{Held: true}),
		}},
		"a value taken twice": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true}),
			op(2, 5, Input{Call: Take}, Output{Held: true, Value: 7}),
			op(2, 5, Input{Call: Take}, Output{Held: true, Value: 7}),
		}},
		"a deletion that found nothing": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true}),
			op(2, 3, Input{Call: Delete}, Output{}),
		}},
		"an exchange for what was not there": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true}),
			op(2, 3, Input{Call: Put, Value: 8}, Output{Held: true}),
			op(4, 5, Input{Call: Exchange, Value: 9}, Output{Held: true, Value: 7}),
		}},
		"the same value in another version": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true, Version: 4}),
			op(2, 3, Input{Call: Read}, Output{Held: true, Value: 7, Version: 5}),
		}},
		"a version that runs back": {false, []porcupine.Operation{
			op(0, 1, Input{Call: Put, Value: 7}, Output{Held: true, Version: 4}),
			op(2, 3, Input{Call: Delete}, Output{Held: true}),
			op(4, 5, Input{Call: Put, Value: 8}, Output{Held: true}),
			op(6, 7, Input{Call: Read}, Output{Held: true, Value: 8, Version: 4}),
		}},
		"versions told by some": {true, []porcupine.Operation{
			op(0, 1, Input{Call: Create, Value: 7}, Output{Held: true}),
			op(2, 3, Input{Call: Read}, Output{Held: true, Value: 7, Version: 4}),
			op(4, 5, Input{Call: Swap, From: 7, Version: 4, Value: 8}, Output{Held: true, Version: 6}),
			op(6, 7, Input{Call: Replace, Value: 9}, Output{Held: true}),
			op(8, 9, Input{Call: Create, Value: 10}, Output{Version: 7}),
			op(10, 11, Input{Call: Take}, Output{Held: true, Value: 9}),
		}},
		"an unknown write that shows late": {true, []porcupine.Operation{
			op(0, never, Input{Call: Put, Value: 7}, Output{Unknown: true}),
			op(2, 3, Input{Call: Read}, Output{}),
			op(4, 5, Input{Call: Read}, Output{Held: true, Value: 7}),
		}},
		"an unknown write that shows and goes": {false, []porcupine.Operation{
			op(0, never, Input{Call: Put, Value: 7}, Output{Unknown: true}),
			op(2, 3, Input{Call: Read}, Output{Held: true, Value: 7}),
			op(4, 5, Input{Call: Read}, Output{}),
		}},
	} {
		h := New()
		h.calls["k"] = test.calls
		if findings := h.Judge(time.Minute); len(findings) == 0 != test.legal {
			t.Errorf("%s: found %+v", name, findings)
		}
	}
}
