package main

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// test counts the runs of one top-level test.
type test struct {
	binary *binary
	name   string
	// started includes the runs that are under way.
	started, runs, failures int
	batches                 int
	// skipped is set if every run so far was skipped.
	skipped bool
	// fastest is the time of the test's fastest run, which pauses and other processes have disturbed least.
	fastest time.Duration
	// cpu estimates the CPU time of all its runs. Only that of a whole batch is known.
	cpu time.Duration
}

// cost returns the CPU time of one run.
func (t *test) cost() time.Duration {
	if t.runs == 0 {
		return batchTime
	}
	return max(t.cpu/time.Duration(t.runs), time.Microsecond)
}

func (t *test) spent() time.Duration { return t.cost() * time.Duration(t.started) }

// fitsWith reports whether t can join the batch of a test that has had the least CPU.
func (t *test) fitsWith(first *test) bool {
	return t.binary == first.binary && t.costClass() == first.costClass() && t.spent() <= 2*first.spent()
}

// costClass is the same for tests whose costs are within a factor of four. All below a millisecond are alike.
func (t *test) costClass() int {
	return int(math.Log2(max(float64(t.cost())/float64(time.Millisecond), 1)) / 2)
}

// plan decides which tests run next. Each test gets the same share of the CPU until it has all its repetitions, so a
// few expensive tests do not use up the time of the others. One goroutine owns it.
type plan struct {
	repeats int
	tests   []*test
	// testMains has an entry for each package. It counts the package's test processes, and the failures outside any
	// test, such as leaked goroutines.
	testMains map[*binary]*test
}

func newPlan(binaries []*binary, repeats int) *plan {
	p := &plan{repeats: repeats, testMains: map[*binary]*test{}}
	for _, b := range binaries {
		p.testMains[b] = &test{binary: b, name: "TestMain"}
		for _, name := range b.tests {
			p.tests = append(p.tests, &test{binary: b, name: name})
		}
	}
	return p
}

// next returns a batch with the test that has had the least CPU, and those of its package that cost about the same.
func (p *plan) next() (_ batch, ok bool) {
	var first *test
	for _, t := range p.tests {
		if p.needsRuns(t) && (first == nil || t.spent() < first.spent()) {
			first = t
		}
	}
	if first == nil {
		return batch{}, false
	}
	b := batch{binary: first.binary, repeats: maxBatchRepeats, maxProcs: maxProcs[first.batches%len(maxProcs)]}
	var once time.Duration
	for _, t := range p.tests {
		if t == first || (once < maxBatchTime && p.needsRuns(t) && t.fitsWith(first)) {
			b.tests = append(b.tests, t)
			b.repeats = min(b.repeats, p.repeats-t.started)
			once += max(t.fastest, t.cost())
		}
	}
	b.repeats = max(min(b.repeats, int(batchTime/once)), 1)
	for _, t := range b.tests {
		t.started += b.repeats
		t.batches++
	}
	return b, true
}

func (p *plan) needsRuns(t *test) bool { return !t.skipped && t.started < p.repeats }

// record counts the runs of a batch, and returns the tests that failed in it.
func (p *plan) record(b batch, result *batchResult) (failed []*test) {
	byName := map[string]*test{}
	for _, t := range b.tests {
		byName[t.name] = t
		t.started -= b.repeats
	}
	// A panic fails its own test, and leaves those beside it unfinished. After a timeout or a panic in another goroutine,
	// none has failed, so all that were running are suspects.
	blameUnfinished := len(result.With(testevents.Fail)) == 0
	runs := topLevelRuns(result.Tests)
	var elapsed time.Duration
	for _, r := range runs {
		elapsed += r.Elapsed
	}
	for _, r := range runs {
		t := byName[r.Test]
		if t == nil || r.Outcome == testevents.Waiting || (r.Outcome == testevents.Unfinished && !blameUnfinished) {
			continue
		}
		t.add(r, time.Duration(float64(result.cpu)*float64(r.Elapsed)/float64(elapsed)))
		if r.Outcome == testevents.Fail || r.Outcome == testevents.Unfinished {
			t.failures++
			failed = append(failed, t)
		}
	}
	testMain := p.testMains[b.binary]
	testMain.runs++
	if result.Outcome == testevents.Pass {
		for _, t := range b.tests {
			t.skipped = t.skipped || t.runs == 0 // TestMain can leave tests out
		}
	} else if len(failed) == 0 {
		testMain.failures++
		failed = append(failed, testMain)
	}
	if len(runs) == 0 { // A process that always fails before its first test must not be repeated for ever.
		for _, t := range b.tests {
			t.started = p.repeats
		}
	}
	slices.SortFunc(failed, func(a, b *test) int { return cmp.Compare(a.name, b.name) })
	return slices.Compact(failed)
}

func (t *test) add(r testevents.Result, cpu time.Duration) {
	if t.runs == 0 || r.Elapsed < t.fastest {
		t.fastest = r.Elapsed
	}
	t.skipped = (t.runs == 0 || t.skipped) && r.Outcome == testevents.Skip
	t.started++
	t.runs++
	t.cpu += cpu
}

// topLevelRuns leaves out the subtests. The time that Go reports for a test does not include its parallel subtests, so
// a run gets the longest of them. Go also rounds times to 10 ms, so none is taken for less than a tenth of that.
func topLevelRuns(results []*testevents.Result) []testevents.Result {
	var runs []testevents.Result
	latest := map[string]int{}
	for _, r := range results {
		if r.Test == r.Root() {
			latest[r.Test] = len(runs)
			runs = append(runs, *r)
		}
		if i, ok := latest[r.Root()]; ok {
			runs[i].Elapsed = max(runs[i].Elapsed, r.Elapsed, time.Millisecond)
		}
	}
	return runs
}
