package sim

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// serialOrder checks strict serializability.
//
// The shards' histories give the order of each key's states, and every value names its writer. Each step must follow
// the writers of what it read or replaced, and precede the writers of the next states. It must also follow all steps
// that ended before it began. A serial order exists if these edges form no cycle.
//
// An absent key has no value that could name its writer. A deletion that no response shows is therefore a step of its
// own, and so is the moment at which a record expires. A read that finds nothing may fit several of a key's states.
// Such a read gets only the edges that hold for all of these states.
type serialOrder struct {
	world  *World
	steps  []*step
	states map[string][]*keyState // each key's states, oldest first
	// ambiguous lists the reads that fit several states of their key.
	ambiguous []ambiguousRead
	visit     int // the number of the current graph search
}

// step is something that must appear to happen at one moment.
type step struct {
	call         *bankCall // nil for a deletion, an expiry or a moment of real time
	name         string    // describes a step without a call; "" for a moment of real time
	began, ended Time
	reads        []keyRead
	writes       []keyWrite
	// showsExpired allows the step to read records that have expired.
	showsExpired bool
	// deletesBlindly allows the step to observe the absence of a key that it deletes itself. The deletion is in a
	// part of its transaction that is applied only after the call has returned.
	deletesBlindly bool

	later   []*step
	visited int
	onPath  bool
}

// never is the end of a step that may take effect at any later time.
const never = Time(math.MaxInt64)

type keyRead struct {
	key, value string // the value is "" if the key was absent
	version    uint64 // 0: not known
}

// keyWrite is a put, or the deletion of the value that the same step has read.
type keyWrite struct {
	key, value      string // an empty value stands for a deletion
	version, expiry uint64 // 0: not known
}

// keyState is a key's value, or its absence, between two changes.
type keyState struct {
	effect  *effect // nil for the state before the key's first change
	expired bool    // the effect's record has expired
	writer  *step
}

type ambiguousRead struct {
	step       *step
	key        string
	candidates []int
}

func (s *keyState) absent() bool { return s.effect == nil || s.effect.deleted || s.expired }

func (s *step) String() string {
	if s.call != nil {
		return s.call.String()
	}
	return s.name
}

// read returns what the step found under a key, "" if nothing or if it has not looked.
func (s *step) read(key string) string {
	i := slices.IndexFunc(s.reads, func(r keyRead) bool { return r.key == key })
	if i < 0 {
		return ""
	}
	return s.reads[i].value
}

// checkSerialOrder checks steps against the changes of each key. The callback mayDelete reports whether a call can
// have caused a deletion that belongs to no step.
func (w *World) checkSerialOrder(steps []*step, keys []string, changes func(key string) []*effect, mayDelete func(*effect) bool) {
	o := &serialOrder{world: w, steps: steps, states: map[string][]*keyState{}}
	for _, key := range keys {
		o.states[key] = []*keyState{{}}
		for _, e := range changes(key) {
			o.states[key] = append(o.states[key], &keyState{effect: e})
		}
	}
	for _, s := range steps {
		for _, write := range s.writes {
			o.claim(s, write)
		}
	}
	for _, key := range keys {
		o.orderWrites(key, mayDelete)
	}
	if w.failure != "" {
		return
	}
	for _, s := range steps {
		for _, r := range s.reads {
			o.orderRead(s, r)
		}
	}
	o.orderByRealTime(steps)
	if cycle := o.cycle(); cycle != nil {
		w.fail("no serial order exists, because each of these must precede the next, and the last the first: %s", describeSteps(cycle))
	}
	for _, r := range o.ambiguous {
		o.narrow(r)
	}
}

// find returns the position of a value among a key's states, or -1.
func (o *serialOrder) find(key, value string) int {
	return slices.IndexFunc(o.states[key], func(s *keyState) bool { return !s.absent() && s.effect.value == value })
}

// claim finds the state of a key that a step's write has produced, and records the step as the writer of that state.
func (o *serialOrder) claim(s *step, write keyWrite) {
	states, at := o.states[write.key], o.find(write.key, write.value)
	if write.value == "" {
		at = o.find(write.key, s.read(write.key)) + 1
	}
	if at <= 0 || at == len(states) || states[at].effect.value != write.value || states[at].writer != nil {
		o.world.fail("%v took effect, and its change of %q to %q is missing", s, write.key, write.value)
		return
	}
	e := states[at].effect
	if write.version != 0 && write.version != e.version || write.expiry != 0 && write.expiry != e.expiry {
		o.world.fail("%v was told %+v, and the record has version %d and expiry %d", s, write, e.version, e.expiry)
	}
	states[at].writer = s
}

// orderWrites gives every state of a key a writer, adds the expiries, and orders the writers.
func (o *serialOrder) orderWrites(key string, mayDelete func(*effect) bool) {
	states := o.states[key][:1:1]
	for i, s := range o.states[key][1:] {
		last := states[len(states)-1]
		mayReap := last.expired && o.mayHaveExpired(last.effect, s.effect.at)
		switch {
		case s.writer != nil:
		case !s.effect.deleted:
			o.world.fail("%q became %q, by a call that was refused, took another branch or took effect twice", key, s.effect.value)
			return
		case !mayReap && !mayDelete(s.effect):
			o.world.fail("%q was deleted at %v without a request", key, s.effect.at)
			return
		default:
			s.writer = o.addStep("the deletion of %q at %v", key, s.effect.at)
		}
		states = append(states, s)
		if s.effect.expiry != 0 && !o.replacedWhileLive(key, i+1) {
			states = append(states, &keyState{effect: s.effect, expired: true, writer: o.addStep("the expiry of %q = %q", key, s.effect.value)})
		}
	}
	for i := 1; i < len(states); i++ {
		precede(states[i-1].writer, states[i].writer)
	}
	o.states[key] = states
}

// replacedWhileLive reports whether the step that overwrote a key's state had also read that state. If so, the state
// did not expire.
func (o *serialOrder) replacedWhileLive(key string, at int) bool {
	states := o.states[key]
	if at+1 == len(states) || states[at+1].writer == nil {
		return false
	}
	return states[at+1].writer.read(key) == states[at].effect.value
}

func (o *serialOrder) mayHaveExpired(e *effect, by Time) bool {
	return e.expiry <= uint64(int64(clockAt(min(by, o.world.now)))+o.world.mostSkew)
}

func (o *serialOrder) addStep(format string, args ...any) *step {
	s := &step{name: fmt.Sprintf(format, args...), ended: never}
	o.steps = append(o.steps, s)
	return s
}

func precede(first, then *step) {
	if first != nil && then != nil && first != then {
		first.later = append(first.later, then)
	}
}

// nextWriter returns the step that ended a state, or nil.
func (o *serialOrder) nextWriter(key string, at int) *step {
	if at+1 == len(o.states[key]) {
		return nil
	}
	return o.states[key][at+1].writer
}

// place orders a step within a range of the key's states: after the writer of states[first], and before the writer
// that replaces states[last].
func (o *serialOrder) place(s *step, key string, first, last int) {
	precede(o.states[key][first].writer, s)
	precede(s, o.nextWriter(key, last))
}

func (o *serialOrder) orderRead(s *step, r keyRead) {
	if r.value == "" {
		o.orderAbsence(s, r.key)
		return
	}
	states, at := o.states[r.key], o.find(r.key, r.value)
	if at < 0 || r.version != 0 && r.version != states[at].effect.version {
		o.world.fail("%v read %+v, which the key never had", s, r)
		return
	}
	last := at
	switch expiry := states[at].effect.expiry; {
	case expiry == 0:
	case !s.showsExpired && expiry <= o.world.slowestAt(s.began):
		o.world.fail("%v read %+v, which had expired before it began", s, r)
	case s.showsExpired && at+1 < len(states) && states[at+1].expired:
		last++
	}
	o.place(s, r.key, at, last)
}

// orderAbsence orders a read that found nothing, or notes it as ambiguous.
func (o *serialOrder) orderAbsence(s *step, key string) {
	var candidates []int
	for at, state := range o.states[key] {
		if state.writer == s {
			candidates = slices.DeleteFunc(candidates, func(c int) bool { return c != at-1 })
			break
		}
		if state.writer != nil && state.writer.ended < s.began {
			candidates = nil
		}
		switch {
		case !state.absent():
		case state.effect != nil && state.effect.at > s.ended && !s.deletesBlindly:
		case state.expired && !o.mayHaveExpired(state.effect, s.ended):
		default:
			candidates = append(candidates, at)
		}
	}
	switch len(candidates) {
	case 0:
		o.world.fail("%v did not find %q, which was there at any moment that it can have had", s, key)
	case 1:
		o.place(s, key, candidates[0], candidates[0])
	default:
		o.ambiguous = append(o.ambiguous, ambiguousRead{s, key, candidates})
	}
}

// orderByRealTime orders each step after all steps that ended before it began. The edges run through a chain of the
// steps' end times, which needs fewer edges than linking all pairs.
func (o *serialOrder) orderByRealTime(steps []*step) {
	var moments []*step
	for _, s := range steps {
		if s.ended != never {
			moment := &step{ended: s.ended}
			precede(s, moment)
			moments = append(moments, moment)
		}
	}
	slices.SortStableFunc(moments, func(a, b *step) int { return cmp.Compare(a.ended, b.ended) })
	for i := 1; i < len(moments); i++ {
		precede(moments[i-1], moments[i])
	}
	for _, s := range steps {
		before, _ := slices.BinarySearchFunc(moments, s.began, func(m *step, t Time) int { return cmp.Compare(m.ended, t) })
		if before > 0 {
			precede(moments[before-1], s)
		}
	}
}

// cycle returns the steps of a cycle in order, or nil.
func (o *serialOrder) cycle() []*step {
	o.visit++
	var path []*step
	var search func(s *step) bool
	search = func(s *step) bool {
		if s.onPath {
			path = path[slices.Index(path, s):]
			return true
		}
		if s.visited == o.visit {
			return false
		}
		s.visited, s.onPath = o.visit, true
		path = append(path, s)
		if slices.ContainsFunc(s.later, search) {
			return true
		}
		s.onPath = false
		path = path[:len(path)-1]
		return false
	}
	if !slices.ContainsFunc(o.steps, search) {
		return nil
	}
	return shortened(path)
}

// shortened makes a cycle shorter, by following each edge that skips some of its steps.
func shortened(cycle []*step) (short []*step) {
	for at := 0; at < len(cycle); {
		s := cycle[at]
		short = append(short, s)
		if slices.Contains(s.later, cycle[0]) {
			break
		}
		for _, next := range s.later {
			at = max(at, slices.Index(cycle, next))
		}
	}
	return short
}

// narrow removes the candidate states of an ambiguous read that would create a cycle. The run fails if no candidate
// remains.
func (o *serialOrder) narrow(r ambiguousRead) {
	left := slices.DeleteFunc(r.candidates, func(at int) bool {
		return o.precedes(r.step, o.states[r.key][at].writer) || o.precedes(o.nextWriter(r.key, at), r.step)
	})
	if len(left) == 0 {
		o.world.fail("no serial order exists: %v did not find %q, and each of its absences is too early or too late", r.step, r.key)
		return
	}
	o.place(r.step, r.key, left[0], left[len(left)-1])
}

// precedes reports whether edges lead from one step to another.
func (o *serialOrder) precedes(first, then *step) bool {
	if first == nil || then == nil {
		return false
	}
	o.visit++
	var search func(s *step) bool
	search = func(s *step) bool {
		if s == then || s.visited == o.visit {
			return s == then
		}
		s.visited = o.visit
		return slices.ContainsFunc(s.later, search)
	}
	return slices.ContainsFunc(first.later, search)
}

func describeSteps(steps []*step) string {
	var names []string
	for _, s := range steps {
		if name := s.String(); name != "" {
			names = append(names, name)
		}
	}
	return strings.Join(names, "; ")
}
