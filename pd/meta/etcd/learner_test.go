package etcd_test

import (
	"context"
	"testing"
	"time"
)

func TestAMemberThatDiesWhileItJoinsCostsNoQuorum(t *testing.T) {
	t.Parallel()
	configs := listed(t, 2)
	configs[0].InitialCluster = ""
	first := startAll(t, configs[0])[0]
	if err := configs[1].JoinWithoutStart(t.Context(), configs[0]); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := first.Client().Put(ctx, "key", "value"); err != nil {
		t.Fatal("the first member no longer serves:", err)
	}
	if !first.IsLearner(configs[1].PeerAddr) {
		t.Error("the unfinished join does not show")
	}
	if startAll(t, configs[1])[0].IsLearner("b") {
		t.Error("the second member is ready without a vote")
	}
}
