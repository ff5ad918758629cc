package schedule

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/pd/operation"
)

func TestACommandWarnsExactlyIfASchedulerReacts(t *testing.T) {
	type layout = operation.Layout
	for name, c := range map[string]struct {
		target    func(layout) layout
		scheduler string
		remedy    string
	}{
		"transfer": {target: func(l layout) layout { return l.LedBy(2) }, scheduler: "leaders", remedy: "store weight 1 --leaders 0 --for 1h"},
		"move":     {target: func(l layout) layout { return l.Without(3).With(4).LedBy(0) }, scheduler: "balance", remedy: "store weight 3 WEIGHT"},
		"add":      {target: func(l layout) layout { return l.With(4) }, scheduler: "repair", remedy: "placement.replicas"},
		"remove":   {target: func(l layout) layout { return l.Without(3) }, scheduler: "repair", remedy: "placement.replicas"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(4, 0)
			for i := range 8 {
				m.addShard(1<<20, 1+i%4, 1+(i+1)%4, 1+(i+2)%4)
			}
			survey := m.paint()
			op, err := operation.New(survey, &survey.Shards[0], c.target(operation.Of(&survey.Shards[0])), operation.Admin, "")
			if err != nil {
				t.Fatal(err)
			}
			warning := strings.Join(WarnOfUndoing(m.input(survey), nil, op), "\n")
			expectRemark(t, warning, "warning: the scheduler "+c.scheduler+" is likely to undo this")
			expectRemark(t, warning, c.remedy)

			m.paused = []string{c.scheduler}
			if lines := WarnOfUndoing(m.input(survey), nil, op); len(lines) > 0 {
				t.Errorf("while it is paused: %q", lines)
			}
			m.paused = nil
			if err := m.controller.Take(op, m.now); err != nil {
				t.Fatal(err)
			}
			settle(t, m)
			if m.planned[c.scheduler] == 0 {
				t.Errorf("the scheduler has not reacted: %v", m.planned)
			}
		})
	}
}

func TestAChangeThatImprovesTheBalanceGetsNoWarning(t *testing.T) {
	m := newModel(4, 0)
	for _, on := range [][]int{{2, 1, 3}, {2, 3, 4}, {1, 3, 4}, {4, 1, 3}, {1, 2, 3}, {2, 1, 4}} {
		m.addShard(1<<20, on...)
	}
	m.addShard(1<<20, 4, 2, 3)
	m.addShard(1<<20, 3, 1, 2)
	survey := m.paint()
	sh := &survey.Shards[0] // Store 3 has a replica too many and a leader too few.
	for _, to := range []operation.Layout{operation.Of(sh).Without(3).With(4).LedBy(0), operation.Of(sh).LedBy(3)} {
		op, err := operation.New(survey, sh, to, operation.Admin, "")
		if err != nil {
			t.Fatal(err)
		}
		if lines := WarnOfUndoing(m.input(survey), nil, op); len(lines) > 0 {
			t.Errorf("%v: %q", to, lines)
		}
	}
}
