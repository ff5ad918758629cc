package etcd

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/proto/pdpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

func TestAWatchIsChargedWhatItUses(t *testing.T) {
	for name, c := range map[string]struct {
		keyBytes int
		end      string
		most     int64
	}{"keys": {100, "", 2 << 10}, "ranges": {60, "z", 2 << 10}, "long ranges": {core.MaxKey - 1, "z", 8 * core.MaxKey}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, Config{}, func(t *testing.T, f *fixture) {
				const watches = 2000
				f.put("other", "v")
				release := holdScans(f, isOldRead) // A watch is largest while it is behind.
				s, hub := f.watches(), f.server.watches
				for i := range watches {
					r := keysFrom(fmt.Sprintf("%0*d", c.keyBytes, i), "", 2)
					if c.end != "" {
						r.RangeEnd = append([]byte(string(r.Key)), c.end...)
					}
					s.start(r)
				}
				time.Sleep(time.Minute) // in virtual time, so that the timers of the creations are gone
				charged := (hub.count.Used()*int64(memory.EtcdWatchBytes) + hub.buffers.Used()) / watches
				used := heaptest.FreedBy(func() { s.leave(); _ = s.end(); release(); synctest.Wait() }) / watches
				if t.Log(used, "bytes"); used > charged || charged > c.most || hub.count.Used()+hub.buffers.Used() != 0 {
					t.Errorf("a watch uses %d bytes and is charged %d; %d bytes stay charged", used, charged, hub.buffers.Used())
				}
			})
		})
	}
}

func TestAFullRouterEndsTheStreamSoThatItsClientResumes(t *testing.T) {
	const stream = int64(memory.WatchStreamBytes)
	for name, c := range map[string]struct {
		config Config
		key    string
		ownOne bool
	}{
		"watches":   {config: Config{MaxWatches: 1}, key: "b"},
		"long keys": {config: Config{WatchBufferBytes: stream * 8 / 7}, key: strings.Repeat("b", 1000)},
		"streams":   {config: Config{WatchBufferBytes: 2 * stream}, ownOne: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, c.config, func(t *testing.T, f *fixture) {
				first := f.watch(keysFrom("a", "", 0))
				refused, began := first, time.Now()
				if c.ownOne {
					refused = f.watches()
				} else {
					first.create(keysFrom(c.key, "", 0))
				}
				f.put("a", "v")
				if got := first.next(); len(got.GetEvents()) != 1 {
					t.Errorf("while another watch waited for room, the first got %v", got)
				}
				err := refused.end()
				if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "--memory") || time.Since(began) < roomPatience {
					t.Errorf("the stream ended after %v with %v", time.Since(began), err)
				}
			})
		})
	}
}

func TestAQuotaEndsNoWatchForTheShareOfADeadRouter(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		f.server.config.Guard.Enforce(&pdpb.AccessPolicy{
			Revision: 2, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
			Namespaces: []*pdpb.Namespace{{Name: DefaultNamespace, Id: 7, Etcd: true, Quota: &pdpb.Quota{Watches: 2}}},
		})
		f.server.config.Guard.ShareAmong(2)
		f.watch(keysFrom("a", "", 0))
		s := f.watches()
		s.create(keysFrom("b", "", 0))
		if err := s.end(); status.Code(err) != codes.Unavailable {
			t.Errorf("a watch within the quota ended its stream with %v", err)
		}

		f.server.config.Guard.ShareAmong(1)
		s = f.watch(keysFrom("b", "", 0))
		s.create(keysFrom("c", "", 0))
		if got := <-s.responses; !got.Canceled || !strings.Contains(got.CancelReason, "quota of 2 watches") {
			t.Errorf("a watch beyond the quota got %v", got)
		}
	})
}

func TestTheCancellationOfACompactedWatchIsAnsweredOnce(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		f.put("a", "1")
		f.compact(f.put("a", "2"))
		s := f.watch(keysFrom("a", "", 2))
		s.want("0: compacted at 3")
		s.cancel(0)
		s.want("0: canceled")
		s.cancel(0)
		s.want()
		s.start(keysFrom("a", "", 2))
		s.want("1: compacted at 3")
		s.leave()
		if _ = s.end(); f.server.watches.buffers.Used() != 0 {
			t.Errorf("%d bytes stay charged", f.server.watches.buffers.Used())
		}
	})
}
