package etcd_test

import (
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/pd/meta/etcd"
)

func TestASecondBootstrapLeavesASurvivorOfTheFirstOut(t *testing.T) {
	t.Parallel()
	configs, members := bootstrapThree(t)
	closeAll(t, members...)
	configs[1].Dir, configs[2].Dir = t.TempDir(), t.TempDir()
	second := startAll(t, configs[1:]...)[0]
	survivor, err := begin(t, configs[0]).result()
	if err != nil {
		t.Fatal(err)
	}
	if peers := second.Peers(t.Context()); !slices.ContainsFunc(peers, func(p etcd.Peer) bool { return p.Name == "a" && p.Foreign }) {
		t.Fatalf("the new cluster takes the survivor for its member: %+v", peers)
	}
	closeAll(t, survivor)

	configs[0].Dir = t.TempDir()
	if resp, err := startAll(t, configs[0])[0].Client().Get(t.Context(), "key", clientv3.WithSerializable()); err != nil || resp.Count != 0 {
		t.Errorf("the new cluster has %v, %v", resp, err)
	}
}

func TestAnEmptyMemberEntersNeitherOfTwoClusters(t *testing.T) {
	t.Parallel()
	configs := listed(t, 3)
	configs[0].InitialCluster, configs[1].InitialCluster = "", ""
	startAll(t, configs[:2]...)
	begin(t, configs[2]).awaitWaiting("belong to different clusters")
}

func TestAMemberThatCrashedInItsBootstrapFollowsALaterOne(t *testing.T) {
	t.Parallel()
	configs := listed(t, 3)
	stopVoting := configs[1].VoteFor(t, configs[0])
	first := begin(t, configs[0])
	configs[0].AwaitEtcd(t)
	stopVoting()
	first.cancel()
	interrupted, err := first.result()
	if err != nil {
		t.Fatal(err)
	}
	closeAll(t, interrupted)

	putKey(t, startAll(t, configs[1:]...)[0])
	expectMember(t, startAll(t, configs[0])[0])
}

func TestABootstrapIsRepeatedIfTheVotersForgetItsToken(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	configs := listed(t, 3)
	stopVoting := configs[1].VoteFor(t, configs[0])
	first := begin(t, configs[0])
	configs[0].AwaitEtcd(t)
	stopVoting()
	putKey(t, startAll(t, configs[1:]...)[0])
	expectMember(t, first.serving())
}
