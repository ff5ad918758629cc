package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestADifferenceNamesKeysOnlyForAdministrators(t *testing.T) {
	w := newWorld(t)
	keys := []string{`"k50"`}
	found := []cluster.Difference{{Shard: 1, Store: 3, Keys: keys}, {Shard: 2, Disputed: []ident.StoreID{1, 2}, Keys: keys}}
	issues := DifferenceIssues(found, true)
	w.wants(issues[0].What, `the replica of shard 1 on store 3 differs from the majority (first in "k50"), and is suspended`)
	w.wants(issues[1].What, `the replicas of shard 2 differ (first in "k50"), and no majority confirms store 1 or store 2`)
	w.wants(issues[1].Kind, pdpb.FindingReplicasDisagree)
	w.wants(strings.Contains(fmt.Sprint(DifferenceIssues(found, false)), "k50"), false)
}
