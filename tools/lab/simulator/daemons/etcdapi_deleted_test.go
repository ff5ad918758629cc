package daemons

import (
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/lab/simulator/etcdcompare"
)

func TestEtcdAPIAnswersAsTheEmbeddedEtcdAmongManyDeletedKeys(t *testing.T) {
	slowtest.Skip(t)
	forEachEtcdSeed(t, func(t *testing.T, seed uint64) {
		conversation := etcdcompare.RecordDeletions(t, seed, 20_000)
		withEtcd(t, 1, func(s *etcdScene) {
			routers := [2]*grpc.ClientConn{s.dialEtcd(s.routers[0], s.site.Dial()), s.dialEtcd(s.routers[1], s.site.Dial())}
			s.must(conversation.Replay(s.t, etcdcompare.Server{Routers: routers, Pass: time.Sleep})) // in virtual time
		}, func(_ *testing.T, site *Site) { site.network.latency = 0 })
	})
}
