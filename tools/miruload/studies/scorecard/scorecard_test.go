package scorecard

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

func costing(micros ...float64) *result.Cell {
	c := &result.Cell{}
	for _, us := range micros {
		c.AddCost(us)
	}
	return c
}

func TestARowIsJudgedByTheMedianOfItsRatios(t *testing.T) {
	failing := costing(10)
	failing.Rounds[0].Errors = map[string]int64{"refused": 1}
	most, least := row{target: 0.2}, row{target: 0.9, atLeast: true}
	for want, got := range map[string]row{
		"30.0 us/op | 100 us/op | 0.200 (0.100 to 0.300) | <= 0.2 | met": most.compare(cpu, costing(10, 40, 30), costing(100, 200, 100)),

		"0.210 | <= 0.2 | missed":               most.compare(cpu, costing(21), costing(100)),
		"0.950 | >= 0.9 | met":                  least.compare(cpu, costing(95), costing(100)),
		"0.500 | >= 0.9 | missed":               least.compare(cpu, costing(50), costing(100)),
		"0.500 | - | no target":                 row{}.compare(cpu, costing(50), costing(100)),
		"10.0 us/op | - | - | <= 0.2 | skipped": most.compare(cpu, costing(10), nil),
		"| failed":                              most.compare(cpu, costing(0, 30), costing(100, 100)),
		"| met, with errors":                    most.compare(cpu, failing, costing(100)),
	} {
		if !strings.HasSuffix(got.String(), want) {
			t.Errorf("got %q, want it to end in %q", got, want)
		}
	}
}

// The start of a cluster costs 100 ms. Replicas cost 1 ms each up to 80, and 3 ms beyond.
func TestTheCostOfANewReplicaExcludesTheRestOfAStart(t *testing.T) {
	starts := map[int]*result.Cell{}
	for _, shards := range startSizes {
		starts[shards] = costing(float64(100_000 + 1000*min(shards, 80) + 3000*max(0, shards-80)))
	}
	if got, want := creationRow(starts).String(), "3000 us/replica | 1000 us/replica | 3.00 | <= 1.2 | missed"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end in %q", got, want)
	}
}

func TestAFailedStudyIsSavedAndTheNextOneRuns(t *testing.T) {
	r := &run{Runner: &runner.Runner{BinDir: t.TempDir(), Out: io.Discard, Rounds: 1, Window: time.Second, Only: runner.Only{"failover", "large"}}, Kills: 1}
	var saved []string
	r.Save = func(s *result.Study) error {
		if rows := s.Tables[0].Rows; len(rows) > 0 {
			last := rows[len(rows)-1]
			saved = append(saved, last[0]+" "+last[len(last)-1])
		}
		return nil
	}
	if _, err := r.measureAll(t.Context()); err == nil || strings.Join(saved, ", ") != "large failed, failover failed" {
		t.Errorf("saved %q, error %v", saved, err)
	}
}
