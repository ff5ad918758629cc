package pd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (m *moving) awaitWeights(want string) {
	m.t.Helper()
	waittest.UntilNil(m.t, "the weights are "+want, func() error {
		listed, err := m.client.ListStores(m.t.Context())
		var weights []float64
		for _, s := range listed.GetStores() {
			if s.Stats.GetCapacityBytes() > 0 {
				weights = append(weights, s.GetWeight())
			}
		}
		if fmt.Sprint(weights) != want {
			return fmt.Errorf("they are %v (%w)", weights, err)
		}
		return nil
	})
}

func TestTheUnitOfWeightsOutlastsCommandsNewStoresAndTheDriver(t *testing.T) {
	t.Parallel()
	config := Config{Shards: 4, InitialStores: 4}
	first := startOn(t, member.Client(t), config)
	m := startMoving(t, first.Addr(), 0, 4)
	for _, gib := range []uint64{2, 2, 8, 8} {
		m.joinWithDisk(gib)
	}
	waitRunning(t, m.client, 4)
	m.awaitWeights("[0.25 0.25 1 1]")
	weigh := func(weight float64, dryRun bool) string {
		t.Helper()
		said, err := m.client.Placement().SteerStore(slowCall(t), &pdpb.SteerStoreRequest{
			Store: 4, Action: pdpb.StoreAction_STORE_ACTION_WEIGH, Weight: weight, DryRun: dryRun,
		})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(said.Statement, "\n")
	}
	waittest.Until(t, "a dry run shows the moves", func() bool { return strings.Contains(weigh(0, true), "store 4 would lose") })
	m.awaitWeights("[0.25 0.25 1 1]")
	if said := weigh(1, false); !strings.Contains(said, "a disk of 8.0 GiB") {
		t.Errorf("the command says %q", said)
	}
	m.joinWithDisk(1)
	m.awaitWeights("[0.25 0.25 1 1 0.125]")

	config.Addr = first.Addr()
	first.stop(t)
	startOn(t, member.Client(t), config)
	m.awaitWeights("[0.25 0.25 1 1 0.125]")
}
