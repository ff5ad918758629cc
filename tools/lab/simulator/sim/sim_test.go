package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// A few seeds belong to every test run; `make sim` runs more of them.
func TestAFewSeeds(t *testing.T) {
	for seed := uint64(1); seed <= 12; seed++ {
		if r := Run(seed, Options{Dir: t.TempDir(), PorcupineTimeout: time.Second}); r.Failure != "" {
			t.Fatalf("seed %d (%s): %s", seed, r.Scenario, r.Failure)
		}
	}
}

func TestTwoRunsOfASeedAreTheSame(t *testing.T) {
	slowtest.Skip(t)
	for seed := uint64(1); seed <= 5; seed++ {
		first := Run(seed, Options{Dir: t.TempDir()})
		second := Run(seed, Options{Dir: t.TempDir()})
		if first != second {
			t.Errorf("seed %d: %+v and %+v", seed, first, second)
		}
	}
}

// fixture builds the history of one key by hand.
type fixture struct {
	w   *World
	all []*operation
}

func newFixture() *fixture {
	w := &World{}
	w.shape.shards = 1
	w.shape.members = [][]int{{0}}
	w.checker, w.pd = newChecker(w), newPD(w)
	return &fixture{w: w}
}

// begin begins an operation now.
func (x *fixture) begin(kind operationKind) *operation {
	x.w.now++
	o := &operation{shard: targetShard, kind: kind, key: "k", began: x.w.now}
	x.w.checker.noteBegin(o)
	x.all = append(x.all, o)
	return o
}

// applied gives an operation its effect, the next one of the shard.
func (x *fixture) applied(o *operation) uint64 {
	h := x.w.checker.history(targetShard)
	p := &progress{shard: targetShard, sequence: uint64(len(h.effects)) + 1}
	e := effect{key: "k", value: o.value(), deleted: o.kind == remove}
	x.w.checker.attribute(h, p, &e, 0)
	h.effects = append(h.effects, e)
	h.key("k").changes = append(h.key("k").changes, p.sequence)
	return p.sequence
}

// end ends an operation now.
func (x *fixture) end(o *operation, f outcome, answer *kvpb.Response) {
	x.w.now++
	o.ended, o.outcome, o.answer = x.w.now, f, answer
	x.w.checker.checkEnd(o)
}

func (x *fixture) put() uint64 {
	o := x.begin(put)
	version := x.applied(o)
	x.end(o, answered, putAnswer(version))
	return version
}

func putAnswer(version uint64) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Put{Put: &kvpb.PutResponse{Applied: true, Version: version}}}
}

func getAnswer(o *operation, version uint64) *kvpb.Response {
	if o == nil {
		return &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{}}}
	}
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Found: true, Value: []byte(o.value()), Version: version}}}
}

func scanAnswer(o *operation, version uint64) *kvpb.Response {
	page := &kvpb.ScanPageResponse{}
	if o != nil {
		page.Records = []*kvpb.Record{{Key: []byte("k"), Value: []byte(o.value()), Version: version}}
	}
	return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
}

// checkerCase is a history and the expected failure, "" for none.
type checkerCase struct {
	what  string
	build func(x *fixture)
	want  string
}

// A checker that has never found anything proves nothing.
func TestCheckerFindsWrongReads(t *testing.T) {
	runCases(t, []checkerCase{
		{"a read of the newest value", func(x *fixture) {
			v := x.put()
			x.end(x.begin(get), answered, getAnswer(x.all[0], v))
		}, ""},
		{"a read that overlaps a write may show either", func(x *fixture) {
			v := x.put()
			g := x.begin(get)
			x.put()
			x.end(g, answered, getAnswer(x.all[0], v))
		}, ""},
		{"a read of an older value", func(x *fixture) {
			v := x.put()
			x.put()
			x.end(x.begin(get), answered, getAnswer(x.all[0], v))
		}, "stale"},
		{"a read that goes back behind another", func(x *fixture) {
			v := x.put()
			first := x.begin(put)
			w := x.applied(first)
			x.end(x.begin(get), answered, getAnswer(first, w))
			x.end(x.begin(get), answered, getAnswer(x.all[0], v))
		}, "stale"},
		{"a key that has gone", func(x *fixture) {
			x.put()
			x.end(x.begin(get), answered, getAnswer(nil, 0))
		}, "stale"},
		{"a value that no client wrote", func(x *fixture) {
			v := x.put()
			x.end(x.begin(get), answered, getAnswer(&operation{number: 99, kind: put}, v))
		}, "the history has"},
		{"a scan of the newest state", func(x *fixture) {
			x.put()
			v := x.put()
			x.end(x.begin(scan), answered, scanAnswer(x.all[1], v))
		}, ""},
		{"a scan of an older state", func(x *fixture) {
			v := x.put()
			x.put()
			x.end(x.begin(scan), answered, scanAnswer(x.all[0], v))
		}, "at one time"},
		{"a scan that leaves a key out", func(x *fixture) {
			x.put()
			x.end(x.begin(scan), answered, scanAnswer(nil, 0))
		}, "at one time"},
	})
}

func TestCheckerFindsWrongWrites(t *testing.T) {
	runCases(t, []checkerCase{
		{"a write that was lost", func(x *fixture) {
			x.end(x.begin(put), answered, putAnswer(1))
		}, "the history has"},
		{"a write that took effect twice", func(x *fixture) {
			o := x.begin(put)
			x.applied(o)
			x.applied(o)
		}, "twice"},
		{"a refused write that took effect", func(x *fixture) {
			o := x.begin(put)
			x.end(o, refused, nil)
			x.applied(o)
		}, "refused"},
		{"a write acknowledged with another's effect", func(x *fixture) {
			o, other := x.begin(put), x.begin(put)
			v := x.applied(other)
			_ = o
			x.end(o, answered, putAnswer(v))
		}, "the history has"},
		{"a delete that left the record", func(x *fixture) {
			v := x.put()
			previous := &kvpb.Record{Value: []byte(x.all[0].value()), Version: v}
			x.end(x.begin(remove), answered, &kvpb.Response{Answer: &kvpb.Response_Delete{
				Delete: &kvpb.DeleteResponse{Applied: true, Existed: true, Previous: previous},
			}})
		}, "still there"},
		{"a delete without a request", func(x *fixture) {
			x.put()
			x.applied(&operation{kind: remove})
			x.w.checker.checkUnclaimed()
		}, "without a request"},
	})
}

func runCases(t *testing.T, cases []checkerCase) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.what, func(t *testing.T) {
			x := newFixture()
			c.build(x)
			if (c.want == "" && x.w.failure != "") || !strings.Contains(x.w.failure, c.want) {
				t.Fatalf("found %q, want %q", x.w.failure, c.want)
			}
		})
	}
}

// Porcupine judges the same kind of history without a log.
func TestPorcupineFindsAStaleRead(t *testing.T) {
	x := newFixture()
	v := x.put()
	x.put()
	x.end(x.begin(get), answered, getAnswer(x.all[0], v))
	x.w.failure = ""
	x.w.checkWithPorcupine(time.Second)
	if !strings.Contains(x.w.failure, "porcupine") {
		t.Fatalf("porcupine found %q", x.w.failure)
	}
}

func TestTheModelOfAKey(t *testing.T) {
	guarded := &operation{number: 7, kind: put, guard: &kvpb.Condition{}, expect: "v1", outcome: answered, answer: putAnswer(4)}
	for _, c := range []struct {
		state   string
		matches bool
		after   string
	}{{"v1", true, "v7"}, {"v2", false, "v2"}, {absent, false, absent}} {
		matches, after := guarded.step(c.state)
		if matches != c.matches || after != c.after {
			t.Errorf("a put if the value is v1, on %q: %v, %q; want %v, %q", c.state, matches, after, c.matches, c.after)
		}
	}
	if got := porcupine.CheckOperations(keyModel, nil); !got {
		t.Error("nothing is not linearizable")
	}
}
