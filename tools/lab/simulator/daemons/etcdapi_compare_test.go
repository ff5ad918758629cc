package daemons

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/tools/lab/simulator/etcdcompare"
)

var etcdSeeds = flag.Uint64("etcd-seeds", 1, "the `number` of seeds for the tests of etcd's API")

func forEachEtcdSeed(t *testing.T, test func(t *testing.T, seed uint64)) {
	first := *from
	if *freshSeeds {
		first = uint64(time.Now().UnixMilli())
	}
	for seed := first; seed < first+*etcdSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Logf("to repeat this seed: make etcd-seeds FROM=%d SEEDS=1", seed)
			test(t, seed)
		})
	}
}

func TestEtcdAPIAnswersAsTheEmbeddedEtcd(t *testing.T) {
	reach := etcdcompare.Reach{}
	forEachEtcdSeed(t, func(t *testing.T, seed uint64) {
		conversation := etcdcompare.Record(t, seed, 2000)
		reach.Add(conversation)
		t.Run("sizes=normal", func(t *testing.T) { replayEtcd(t, conversation) })
		t.Run("sizes=tiny", func(t *testing.T) { // Most Txns, deletions and revocations are divided then.
			t.Cleanup(threshold.UseTiny())
			replayEtcd(t, conversation)
		})
	})
	// The first seed has every case. Another single seed may miss a rare one.
	if missed := reach.Missed(); len(missed) > 0 && (*etcdSeeds >= 10 || (*from == 1 && !*freshSeeds)) {
		t.Errorf("no step has reached %q", missed)
	}
}

func replayEtcd(t *testing.T, conversation *etcdcompare.Conversation) {
	withEtcd(t, 1, func(s *etcdScene) {
		routers := [2]*grpc.ClientConn{s.dialEtcd(s.routers[0], s.site.Dial()), s.dialEtcd(s.routers[1], s.site.Dial())}
		// Each pause also ends the shard, so that the next steps find the etcd in another.
		pass := func(d time.Duration) {
			s.split()
			time.Sleep(d) // in virtual time
		}
		if err := conversation.Replay(s.t, etcdcompare.Server{Routers: routers, Pass: pass}); err != nil {
			file := filepath.Join(t.ArtifactDir(), "conversation.txt")
			s.must(os.WriteFile(file, []byte(conversation.String()), 0o644))
			s.t.Fatalf("%v\ngo test -artifacts keeps all steps in %s", err, file)
		}
	}, func(_ *testing.T, site *Site) { site.network.latency = 0 })
}
