package daemons

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

// Each run changes the layout. All machines lose power at one of the command's messages, or just after the last. The flags
// -from and -seeds choose other messages, and more of them.
func TestAReplacementOutlastsAPowerFailure(t *testing.T) {
	slowtest.Skip(t)
	for _, unsynced := range []bool{false, true} {
		withGrowingShop(t, func(s *growingShop) {
			ctx, dir, random := s.t.Context(), s.t.TempDir(), rand.New(rand.NewPCG(*from, 0))
			s.say("mset a 1 b 1 c 1 d 1 e 1 f 1", "OK")
			s.say("rpush list"+strings.Repeat(" element", 5000), ":")
			want, _ := s.contents("{__ns:shop__}")
			s.must(s.miructl(ctx, "backup create", dir))
			if unsynced {
				s.must(s.miructl(ctx, "config set wal.sync interval --yes"))
			}
			var messages int64
			for run, runs := int64(0), 3*int64(*seeds); run <= runs; run++ {
				prefix, _ := s.serving()
				s.must(s.miructl(ctx, "kv put "+prefix+"0:newer 1"))
				time.Sleep(5 * time.Second) // in virtual time, until that is synced
				former, floors := s.contents(prefix)
				command := fmt.Sprintf("backup restore %s --namespace shop --replace --yes --allow-incomplete --spread=%t", dir, run%2 == 0)
				at := (messages*(run-1) + random.Int64N(messages+1)) / runs
				sent, code := s.losePowerAt(at, command)
				if run == 0 {
					messages = sent
				}
				prefix, closed := s.serving()
				s.t.Logf("message %d of %d: exit code %d, closed: %t", at, messages, code, closed)
				if code != 0 {
					if !closed {
						if got, _ := s.contents(prefix); !maps.Equal(got, former) && !maps.Equal(got, want) {
							s.t.Fatalf("the namespace serves %.40v", got)
						}
					}
					s.must(s.miructl(ctx, command))
					prefix, closed = s.serving()
				}
				got, versions := s.contents(prefix)
				for key := range want {
					if closed || got[key] != want[key] || versions[key] <= floors["0:newer"] {
						s.t.Fatalf("%s has version %d after %v, and %.40q; closed: %t", key, versions[key], floors, got[key], closed)
					}
				}
				s.wantKeys("", len(want))
			}
		})
	}
}

// serving waits for the cluster, and returns the namespace's prefix, and whether a restore has closed it.
func (s *growingShop) serving() (prefix string, closed bool) {
	s.await(time.Second, func() error { return s.miructl(s.t.Context(), "kv scan --strings-only") })
	status, err := s.tool.NamespaceStatus(s.t.Context(), "shop")
	s.must(err)
	return string(access.NamespaceOf(status.Namespace).Prefix()), status.Namespace.Restoring != 0
}

// losePowerAt runs miructl, and cuts the cluster's power at its nth message, or else at its end.
func (s *growingShop) losePowerAt(n int64, command string) (messages int64, code int) {
	var sent atomic.Int64
	due, strike := context.WithCancel(s.t.Context())
	network := tapped(s.site.Dial(), func() {
		if sent.Add(1) == n {
			strike()
		}
	})
	ended := make(chan int, 1)
	go func() {
		defer strike()
		ended <- cli.RunOver(s.t.Context(), network, strings.Fields(command+" --endpoints "+s.router.Addr()), strings.NewReader(""), io.Discard, io.Discard)
	}()
	<-due.Done()
	s.cutPower(append([]*machine{s.driver, s.router}, s.stores...))
	code = <-ended
	return sent.Load(), code
}

// G6. To the stores, a start on snapshots of their volumes looks like a power failure in which nothing was lost.
func TestGatesTellAJobOfEveryRecoveryAndOfNoSplit(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		losses := func() (sum uint64) {
			s.serving()
			s.must(s.tool.WithKV(s.t.Context(), func(ctx context.Context, kv *client.Client) error {
				set, err := kv.SetGate(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: []byte("__ns:shop__:")}})
				sum = set.GetLosses()
				return err
			}))
			return sum
		}
		for range 2 {
			before := losses()
			s.cutPower(s.stores)
			if losses() == before {
				s.t.Fatal("a recovery has left the sum as it was")
			}
		}
		before := losses()
		s.await(time.Second, func() error { return s.miructl(s.t.Context(), "shard split 1 --wait --yes") })
		if after := losses(); after != before {
			s.t.Errorf("a split has changed the sum from %d to %d", before, after)
		}
	})
}
