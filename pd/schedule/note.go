package schedule

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/placement"
)

// Note is the explanation that `miructl scheduler why` prints.
type Note struct {
	Remarks []Remark
}

// Remark is one line of a scheduler's explanation.
type Remark struct {
	Scheduler, Text string
	// Candidates lists the stores that the scheduler considered, and whether the filters accepted each store.
	Candidates []placement.Verdict
}

// WhyShard explains each scheduler's decision about a shard. It returns false if the shard does not exist.
func WhyShard(in Input, shard ident.ShardID) (Note, bool) {
	sh := in.Survey.Shard(shard)
	if sh == nil {
		return Note{}, false
	}
	return why(in, func(ps *pass, s *Scheduler) {
		if s.explainShard != nil {
			s.explainShard(ps, sh)
		}
	}), true
}

// WhyStore explains each scheduler's decision about a store. It returns false if the store does not exist.
func WhyStore(in Input, store ident.StoreID) (Note, bool) {
	at := in.Survey.Place(store)
	if at < 0 {
		return Note{}, false
	}
	return why(in, func(ps *pass, s *Scheduler) {
		if s.explainStore != nil {
			s.explainStore(ps, at)
		}
	}), true
}

func why(in Input, explain func(*pass, *Scheduler)) Note {
	ps := open(in)
	ps.note = &Note{}
	if !in.Survey.Settled {
		ps.by = "all"
		ps.say("nothing is planned: %s", in.Survey.Obstacle)
	}
	for _, s := range All() {
		ps.by = s.Name
		if ps.paused(s.Name) {
			ps.say("is paused")
		}
		explain(ps, &s)
	}
	return *ps.note
}

// The method "say" adds a line to the output of `miructl scheduler why`. During normal scheduling it has no effect.
// It always returns false, so that a caller can refuse with "return ps.say(reason)".
func (ps *pass) say(format string, args ...any) bool {
	if ps.note != nil {
		ps.note.Remarks = append(ps.note.Remarks, Remark{Scheduler: ps.by, Text: fmt.Sprintf(format, args...)})
	}
	return false
}

// show lists the candidate stores under the latest line of the output of `miructl scheduler why`. It does nothing
// during normal scheduling.
func (ps *pass) show(candidates func() []placement.Verdict) {
	if ps.note != nil && len(ps.note.Remarks) > 0 {
		ps.note.Remarks[len(ps.note.Remarks)-1].Candidates = candidates()
	}
}

// String formats the explanation with one line per remark. The stores that the scheduler considered are indented
// below each remark.
func (n Note) String() string {
	var b strings.Builder
	for _, r := range n.Remarks {
		fmt.Fprintf(&b, "%s: %s\n", r.Scheduler, r.Text)
		for _, c := range r.Candidates {
			if c.Filter == "" {
				fmt.Fprintf(&b, "  store %v: may\n", c.Store)
				continue
			}
			fmt.Fprintf(&b, "  store %v: %s: %s\n", c.Store, c.Filter, c.Why)
		}
	}
	return b.String()
}
