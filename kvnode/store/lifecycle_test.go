package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// randomInstruction returns an instruction that may change the lifecycle of shard 1.
func (a *singleStore) randomInstruction(random *rand.Rand) *pdpb.Order {
	var peer uint64
	for _, r := range a.Report() {
		peer = r.Peer
	}
	generation, attempt := 1+random.Uint32N(2), random.Uint64N(4)
	all := []*pdpb.Order{
		{Step: &pdpb.Order_Reserve{Reserve: &pdpb.Reserve{}}},
		{Step: &pdpb.Order_Form{Form: &pdpb.Form{}}},
		{Step: &pdpb.Order_Create{Create: &pdpb.Create{}}},
		{Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: peer}}},
		{Step: &pdpb.Order_Seal{Seal: &pdpb.Seal{Generation: generation, Attempt: attempt}}},
		{Step: &pdpb.Order_Unseal{Unseal: &pdpb.Unseal{Attempt: attempt}}},
	}
	instr := all[random.IntN(len(all))]
	instr.Shard = &metapb.Shard{Id: 1, Version: 1, Generation: generation, Formation: &metapb.Formation{
		Generation: generation, Members: []*metapb.Peer{{Id: max(peer, 1), Store: 1}},
	}}
	return instr
}

// Instructions arrive between any two steps of the loops. No sequence may cause
// a forbidden transition, or a report that the catalogue does not back (S2, S3).
func TestReportMatchesCatalogueAfterAnyInstructions(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 64<<20, 8<<20)
		random := rand.New(rand.NewPCG(1, 2))
		steps := []func(){func() { a.driver.Work(0) }, func() { a.driver.Apply(0) }, func() { a.driver.Record() }}
		for round := range 3000 {
			for range 4 {
				a.Execute(a.randomInstruction(random))
				for range random.IntN(4) {
					steps[random.IntN(len(steps))]()
				}
				if rows, _ := a.config.Local.Replicas(); len(a.Generations()) < len(rows) {
					t.Fatalf("round %d: Generations omits a stored replica that is %s (R66)", round, a.lifecycleOf(1).phase)
				}
			}
			a.runUntilIdle()
			rows, err := a.config.Local.Replicas()
			reports := a.Report()
			if err != nil || len(rows) != len(reports) ||
				(len(rows) == 1 && (rows[0].Peer != reports[0].Peer || (rows[0].Seal == nil) != (reports[0].Sealed == nil))) {
				t.Fatalf("round %d: the store reports %v, the catalogue has %v, error %v", round, reports, rows, err)
			}
			if l := a.lifecycleOf(1); l.busy() || len(a.replicas) != len(rows) || (l.request == nil) != (a.requestCount == 0) {
				t.Fatalf("round %d: %d records and %d wants remain: %+v", round, len(a.replicas), a.requestCount, l)
			}
		}
	})
}

func TestEachReplicaIsAnnouncedBeforeItHasData(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var a *singleStore
		var announced []string
		a = newSingleStore(t, 0, 64<<20, 8<<20, func(c *Config) {
			c.BeforeCreate = func(shard ident.ShardID, generation uint32) error {
				rows, err := a.config.Local.Replicas()
				announced = append(announced, fmt.Sprintf("shard %v of generation %d, with %d stored", shard, generation, len(rows)))
				return err
			}
		})
		a.Execute(&pdpb.Order{Shard: &metapb.Shard{Id: 7, Version: 1, Generation: 2}, Step: &pdpb.Order_Create{Create: &pdpb.Create{}}})
		a.runUntilIdle()
		if want := []string{"shard 7 of generation 2, with 0 stored"}; !slices.Equal(announced, want) || len(a.Report()) != 1 {
			t.Errorf("the store has announced %q, and reports %v", announced, a.Report())
		}
	})
}

func TestForbiddenTransitionStopsTheStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 64<<20, 8<<20)
		defer func() {
			if got, _ := recover().(string); !strings.Contains(got, "is running and cannot become reserved") {
				t.Errorf("panic %q", got)
			}
		}()
		a.become(a.lifecycleOf(1), phaseReserved)
	})
}
