package etcdcompare

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

// Otherwise a difference could be etcd's own, and a seed would not repeat a failure.
func TestEtcdGivesTheSameAnswersTwice(t *testing.T) {
	slowtest.Skip(t)
	conversation := Record(t, 1, 400)
	second, stop := startEtcd(t, etcdsOwnQuota)
	defer stop()
	if err := conversation.Replay(t, second); err != nil {
		t.Fatal(err)
	}
	if err := conversation.Replay(t, second); err == nil || !strings.Contains(err.Error(), "step 0 differs") {
		t.Errorf("an etcd that is not empty gives %v", err)
	}
}
