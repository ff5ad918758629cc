package sim

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/testutil/cycle"
)

// serialOrder checks strict serializability. It builds a graph whose vertices, called steps, are mostly client calls.
// An edge says that one step must come before another. A serial order exists if the graph has no cycle.
//
// The shards' histories give the order of each key's values. Every value is unique, and so identifies its writer. A
// step that reads or replaces a value comes after that value's writer, and before the key's next writer. A step also
// comes after all steps that ended before it began.
//
// Absent keys need extra rules, because they have no unique value:
//
//   - An expiry gets a step of its own. So does a deletion that cannot be traced to a call.
//   - A read that finds nothing may fit several periods in which the key was absent. It gets only the edges that hold
//     for all of these periods.
type serialOrder struct {
	world  *World
	steps  []*step
	states map[string][]*keyState // each key's states, oldest first
	// "ambiguous" lists the reads that found a key absent, but cannot be placed in the graph yet. Each could belong
	// to any of several periods in which its key was absent.
	ambiguous []ambiguousRead
	// visit numbers the searches of the graph. A search marks each visited vertex with its number, so old marks need
	// no clearing.
	visit int
}

// step is a vertex in the graph of the serializability check. It stands for an action that must appear atomic, such
// as a client's call or a record's expiry.
type step struct {
	// call is the client call that this step stands for. It is nil if the step stands for an expiry, for a deletion
	// that cannot be traced to a call, or for a point in time.
	call *bankCall
	// name describes a step without a client call, such as an expiry, in failure messages. It is empty for the steps
	// that orderByRealTime adds to represent points in time.
	name         string
	began, ended Time
	reads        []keyRead
	writes       []keyWrite
	// showsExpired says that the call may return expired records, as a backup does.
	showsExpired bool
	// deletesBlindly is true for a transaction that deletes a key without reading it.
	//
	// The checker cannot tell which deletion in the key's history came from this transaction. It only checks that the
	// key was absent at some point. That point may lie after the call has returned, because a shard may apply a
	// transaction's writes after the client's acknowledgement.
	deletesBlindly bool

	later   []*step
	visited int
}

// never is the end time of an action that may take effect arbitrarily late, such as a call with an unknown outcome.
const never = Time(math.MaxInt64)

type keyRead struct {
	key, value string // the value is "" if the key was absent
	version    uint64 // 0: not known
}

// keyWrite is a call's put or deletion of a key. The checker must find each such write in the key's history. A put is
// identified by its unique value. A deletion is identified by the value that it removed. If the call read "v7", its
// deletion must directly follow the put of "v7".
type keyWrite struct {
	key, value      string // an empty value stands for a deletion
	version, expiry uint64 // 0: not known
}

// keyState is a key's value, or its absence, between two changes.
type keyState struct {
	effect  *effect // effect is the put or deletion that led to this state. It is nil for the key's initial state.
	expired bool    // the key is absent because its record has expired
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

// read returns the value that the call s has read from a key. It returns "" if the key was absent, or if s has not
// read it.
func (s *step) read(key string) string {
	i := slices.IndexFunc(s.reads, func(r keyRead) bool { return r.key == key })
	if i < 0 {
		return ""
	}
	return s.reads[i].value
}

// checkSerialOrder fails the run unless the clients' calls are strictly serializable.
//   - "steps" has the reads and writes of each call.
//   - changes() returns the writes that the shards have really applied to a key.
//   - mayDelete() is called for an applied deletion that appears in no step. It reports whether some call could have
//     caused that deletion.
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
	if found := cycle.Find(o.steps, func(s *step) []*step { return s.later }); found != nil {
		w.fail("no serial order exists, because each of these must precede the next, and the last the first: %s", describeSteps(found))
	}
	for _, r := range o.ambiguous {
		o.narrow(r)
	}
}

// find returns the index of a value in o.states[key], the list of the key's successive values. It returns -1 if the
// key never had that value.
func (o *serialOrder) find(key, value string) int {
	return slices.IndexFunc(o.states[key], func(s *keyState) bool { return !s.absent() && s.effect.value == value })
}

// claim finds a write of the call s in the key's history, and records s as its writer. It fails the run if the write
// is missing.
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
	if (write.version != 0 && write.version != e.version) || (write.expiry != 0 && write.expiry != e.expiry) {
		o.world.fail("%v was told %+v, and the record has version %d and expiry %d", s, write, e.version, e.expiry)
	}
	states[at].writer = s
}

// orderWrites adds one key's history to the graph. Each change of the key gets an edge to the next change.
//
// Most changes come from a client call, which already has a vertex. orderWrites adds a vertex for each expiry, and
// for each deletion that cannot be traced to a call.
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

// replacedWhileLive reports whether a key's value is known to have been replaced before it expired. That is known if
// the replacing call has also read the value, because an expired value cannot be read.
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

// nextWriter returns the call or expiry that replaced o.states[key][at]. It returns nil if that state is the key's
// last.
func (o *serialOrder) nextWriter(key string, at int) *step {
	if at+1 == len(o.states[key]) {
		return nil
	}
	return o.states[key][at+1].writer
}

// place adds the edges for one read to the graph. The call s has seen one of the key's states, with an index from
// "first" to "last". So s comes after the writer of state "first", and before the writer of state last+1.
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
	if at < 0 || (r.version != 0 && r.version != states[at].effect.version) {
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

// orderAbsence adds a read that found no record to the graph. The read must fall into a period in which the key was
// absent. If several periods are possible, the read is put into o.ambiguous, and handled later.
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

// orderByRealTime orders each call after all calls that ended before it began. Direct edges between the calls would
// grow quadratically. Instead, each call's end time becomes a vertex, and these vertices are linked in time order. A
// call comes before its own end time, and after the last end time that precedes its start.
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

// narrow handles a read that could belong to several periods in which its key was absent. It rules out each period
// that the graph orders wholly before or after the read. If no period remains, the run fails. Otherwise the read is
// placed between the start of the first remaining period and the end of the last.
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
