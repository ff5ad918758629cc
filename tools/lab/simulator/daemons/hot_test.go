package daemons

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/partition"
)

// Each of three shards of one store serves two scans a second, which as requests would be far below hot.floor.
func TestAStoreThatIsHotFromScansIsRelievedAndTheClusterThenRests(t *testing.T) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		s := &scene{cluster: startCluster(t, NewSite(io.Discard), layout{stores: 3, shards: 9, routers: 1})}
		var err error
		s.admin, err = pdclient.Open([]string{s.driver.Addr()}, pdclient.Options{Dial: s.site.Dial()})
		s.must(err)
		t.Cleanup(func() { s.admin.Close() })
		s.must(s.miructl(t.Context(), "config set hot.floor 50")) // It spares the test most of the keys.
		s.awaitRest()

		ctx, stop := context.WithCancel(t.Context())
		var scans sync.WaitGroup
		defer scans.Wait()
		defer stop()
		kv, tags := s.open(), s.tagsOfOneLeader()
		for _, tag := range tags {
			s.connect(s.router, rootTenant).Do("eval", "for i = 1, 250 do redis.call('set', KEYS[1] .. i, 1) end", "1", tag)
			scans.Go(func() {
				for tick := time.Tick(time.Second / 2); ctx.Err() == nil; <-tick {
					for _, err := range kv.Scan(ctx, client.Range{Prefix: []byte(tag)}) {
						if err != nil && ctx.Err() == nil {
							t.Errorf("a scan of %s: %v", tag, err)
						}
					}
				}
			})
		}

		time.Sleep(time.Minute) // in virtual time
		stores := map[ident.StoreID]bool{}
		for _, tag := range tags {
			_, leader := s.placeOf(tag)
			stores[leader] = true
		}
		if len(tags) != 3 || len(stores) != 3 {
			t.Fatalf("%d stores lead the scanned shards of %q", len(stores), tags)
		}
		rested := time.Now()
		time.Sleep(2 * time.Minute) // in virtual time
		all, err := s.admin.Placement().ListOperators(t.Context(), 1)
		s.must(err)
		if len(all.Running) > 0 || time.UnixMilli(all.History[0].EndedMs).After(rested) {
			t.Errorf("the even cluster does not rest: %v", all)
		}
	})
}

// tagsOfOneLeader returns a hash tag for each shard that store 1 leads.
func (s *scene) tagsOfOneLeader() (tags []string) {
	seen := map[uint64]bool{}
	for i := range 100 {
		tag := fmt.Sprintf("{%d}", i)
		if shard, leader := s.placeOf(tag); leader == 1 && !seen[shard] {
			seen[shard], tags = true, append(tags, tag)
		}
	}
	return tags
}

func (s *scene) placeOf(key string) (shard uint64, leader ident.StoreID) {
	all, err := s.admin.ListShards(s.t.Context())
	s.must(err)
	hash := uint32(partition.Of([]byte(key)))
	for _, status := range all.Shards {
		if hashes := status.Shard.Range; hashes.First <= hash && hash <= hashes.Last {
			return status.Shard.Id, ident.PeerID(status.Route.Leader).Store()
		}
	}
	s.t.Fatalf("no shard has the key %q", key)
	return 0, 0
}
