package fitness

import "testing"

func TestEachConditionHasARow(t *testing.T) {
	for i, row := range table {
		if row.condition != 1<<i || row.blocks == 0 || row.reason.Filter == "" || row.reason.Text == "" {
			t.Errorf("row %d is incomplete or out of order: %+v", i, row)
		}
	}
}

// Otherwise leaderships would move back and forth, or to a replica that ignores the transfer.
func TestAReplicaThatGivesUpLeadershipsIsGivenNone(t *testing.T) {
	for _, row := range table {
		c := row.condition
		if (c.Blocks(KeepLeading) && !c.Blocks(LeadUrgently)) || (c.Blocks(LeadUrgently) && !c.Blocks(Lead)) {
			t.Errorf("a store that %v may be given a leadership", c)
		}
	}
}

func TestTheObstacleDependsOnThePurpose(t *testing.T) {
	c := Unsteady | DiskLow | ClockSkew
	for purpose, want := range map[Purpose]Conditions{Lead: Unsteady, Count: DiskLow, KeepLeading: ClockSkew, Upkeep: 0} {
		if got := c.Obstacle(purpose); got != want {
			t.Errorf("purpose %d: got %q, want %q", purpose, got, want)
		}
	}
}
