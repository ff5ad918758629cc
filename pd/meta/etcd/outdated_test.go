package etcd_test

import (
	"strings"
	"testing"
)

func TestAMemberOnAnOldDirectoryFailsOnceAndJoinsAgain(t *testing.T) {
	t.Parallel()
	configs := listed(t, 3)
	members := startAll(t, configs...)
	putKey(t, members[2])
	members[2].PanicAsOutdated()
	if err := members[2].Failure(t.Context()); !strings.Contains(err.Error(), "start the driver again") {
		t.Fatal(err)
	}
	closeAll(t, members[2])
	old := configs[2]

	unlisted := old
	unlisted.InitialCluster = ""
	if _, err := begin(t, unlisted).result(); err == nil || !strings.Contains(err.Error(), "list the other drivers") {
		t.Fatalf("without peers: %v", err)
	}
	closeAll(t, members[1])
	again := begin(t, old)
	again.awaitWaiting("old copy")
	startAll(t, configs[1])
	expectMember(t, again.serving())
}
