package readahead

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// fakeRound has a waiting call for each argument, and only hashes. It notes what a prediction asks for.
type fakeRound struct {
	args      []string
	predicted []string
}

func argumentsWith(arg string) Arguments {
	return Arguments{Keys: [][]byte{[]byte("job")}, Args: [][]byte{[]byte(arg)}}
}

func (r *fakeRound) Calls() int                   { return len(r.args) }
func (r *fakeRound) Arguments(call int) Arguments { return argumentsWith(r.args[call]) }
func (*fakeRound) TypeOf([]byte) collection.Type  { return collection.Hash }

func (r *fakeRound) Read(key []byte, op *collection.Op) collection.Reply {
	r.predicted = append(r.predicted, fmt.Sprintf("%s %s", key, op.Args))
	return nil
}

func (r *fakeRound) Expect(_ int, key []byte) { r.predicted = append(r.predicted, string(key)) }

func TestAPredictionSubstitutesTheIDsOfTheWaitingCalls(t *testing.T) {
	var x Example
	increment := effect.Change{Kind: command.Increment, Key: []byte("counter")}
	increment.Record.Value = []byte("41")
	x.NoteWrite(&increment)
	x.NoteMiss([]byte("job:ann:lock"), nil)
	x.NoteMiss([]byte("job:41"), nil)
	x.NoteMiss([]byte("job:settings"), nil)
	x.NoteMiss([]byte("owners"), collection.AppendOp(nil, &collection.Op{Code: collection.HMGet, Args: [][]byte{[]byte("ann")}}))

	round := &fakeRound{args: []string{`{"id":"bob"}`, `{"id":"cid"}`}}
	predictedNodes := x.Predict(argumentsWith(`{"id":"ann"}`), round, time.Now().Add(time.Hour))
	want := []string{"job:bob:lock", "job:cid:lock", "job:42", "job:43", "owners [bob cid]"}
	if !predictedNodes || !slices.Equal(round.predicted, want) {
		t.Errorf("predicted %q, want %q; nodes: %v", round.predicted, want, predictedNodes)
	}

	round.predicted = nil
	x.Predict(argumentsWith(`{"id":"ann"}`), round, time.Now())
	if len(round.predicted) > 0 {
		t.Errorf("predicted %q after the deadline", round.predicted)
	}
}

func TestEachIDOfAKeyIsReplaced(t *testing.T) {
	all := ids{}
	later := []string{"7 of team-b", "8", "9 of team-a"}
	all.addWords([]byte("1 of team-a"), func(call int) []byte { return []byte(later[call]) })
	if got := fmt.Sprintf("%q", all.variants([]byte("of/team-a/1/11/1"), 3)); got != `["of/team-b/7/11/7" "" "of/team-a/9/11/9"]` {
		t.Error(got)
	}
	for _, key := range []string{"of/11", "1/1/1/1/1", "1" + strings.Repeat("/", maxSearchedBytes)} {
		if got := all.variants([]byte(key), 3); got != nil {
			t.Errorf("%s has the variants %q", key, got)
		}
	}
}
