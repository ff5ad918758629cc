package pd

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestARunningStoreWithAKeptCopyIsNotRemoved(t *testing.T) {
	c := &coordinator{placing: newPlacing()}
	c.placing.survey = cluster.NewSurvey(cluster.Survey{
		Settled: true, Stores: []cluster.StoreInfo{{ID: 1, State: metapb.StoreState_STORE_STATE_UP, KeptCopies: 1}},
	})
	if _, _, err := c.remove(c.placing.survey.Store(1)); err == nil || !strings.Contains(err.Error(), "keeps 1 copy") {
		t.Errorf("got %v", err)
	}
}

func TestACallForAKeptCopyGoesOnceToItsStore(t *testing.T) {
	var calls keptCalls
	for id := range uint64(maxKeptCalls + 1) {
		if added := calls.add(&keptCall{store: id, message: &pdpb.KeptCall{Id: id}}); added != (id < maxKeptCalls) {
			t.Errorf("call %d was added: %v", id, added)
		}
	}
	if first, again := calls.takeUnsent(2), calls.takeUnsent(2); len(first) != 1 || first[0].Id != 2 || len(again) > 0 {
		t.Errorf("store 2 gets %v, and then %v", first, again)
	}
	calls.remove(3)
	if late := calls.takeUnsent(3); len(late) > 0 {
		t.Errorf("store 3 gets %v, whose caller has given up", late)
	}
}
