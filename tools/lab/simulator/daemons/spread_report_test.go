package daemons

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/spread"
)

// expectOutput runs miructl without a terminal, after the routers have reported. A text after "!" must be absent.
func (s *growingShop) expectOutput(line string, texts ...string) {
	s.t.Helper()
	time.Sleep(10 * time.Second) // in virtual time
	var out strings.Builder
	s.must(s.site.Miructl(s.t.Context(), append(strings.Fields(line), "--endpoints", s.router.Addr()), strings.NewReader(""), &out))
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(out.String(), text) == absent {
			s.t.Errorf("%s: %q must be there: %v\n%s", line, text, !absent, &out)
		}
	}
}

func TestTheDryRunOfASpreadingNamesWhatClientsWouldNotice(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		// This is how an import writes.
		s.must(s.tool.WithKV(s.t.Context(), func(ctx context.Context, kv *client.Client) error {
			_, err := kv.Put(ctx, []byte("{__ns:shop__}0:imported"), nil)
			return err
		}))
		_, err := s.app.CreateSnapshot(s.inShop, &kvpb.CreateSnapshotRequest{Prefix: []byte("{cart}")})
		s.must(err)
		s.expectOutput("namespace spread shop --dry-run", "It is final", "a short scan", "seen no client", "seen no command", "!span all shards")

		_, err = s.app.CreateSnapshot(s.inShop, &kvpb.CreateSnapshotRequest{Prefix: []byte("cart")})
		s.must(err)
		_, err = s.app.Txn(s.inShop, &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Range: &kvpb.RangeCondition{Prefix: []byte("cart")}}}})
		s.must(err)
		watching, stop := context.WithCancel(s.inShop)
		watch, err := s.app.Watch(watching, &kvpb.WatchRequest{Prefix: []byte("cart"), WholeCommits: true})
		s.must(err)
		_, err = watch.Recv()
		s.must(err)
		stop()
		s.must(s.miructl(s.t.Context(), "kv get {__ns:shop__}0:imported"))
		s.expectOutput("namespace spread shop --dry-run",
			"snapshots: 1 call", "range comparisons: 1 call", "watches of whole commits: 1 call", "use full keys, and will stop working")
	})
}

func TestAScriptSpreadsANamespaceInThreeStages(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		s.say("set a 1", "OK")
		s.expectOutput("namespace spread shop", "copying: ", "switching: ", "cleaning up: ", "is spread", "!sealed", "!to go on")
	})
}

func TestOthersSeeTheProgressOfASpreadingWithoutChangesOfThePolicy(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		s.say("mset a 1 b 2 c 3", "OK")
		revision := func() uint64 {
			listed, err := s.tool.ListNamespaces(s.t.Context())
			s.must(err)
			return listed.Revision
		}
		var begun uint64
		s.must(s.spread(map[spread.Step]func(){
			spread.Begun: func() { begun = revision() },
			spread.Copied: func() {
				s.expectOutput("namespace ls", "namespace shop is being spread: copying, 3 of 3 keys, 51 B of 51 B")
				if now := revision(); now != begun {
					s.t.Errorf("the policy's revision has risen from %d to %d", begun, now)
				}
			},
			spread.Deleted: func() { s.expectOutput("namespace show shop", "cleaning up, 3 of 3 keys") },
		}))
	})
}
