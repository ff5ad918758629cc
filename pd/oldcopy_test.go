package pd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheHistoryCoversOnlyCopiesOfItsOwnTerms(t *testing.T) {
	t.Parallel()
	h := meta.History{{Term: 10, Nonce: 1, First: 8}, {Term: 20, Nonce: 2, First: 15}, {Term: 40, Nonce: 3, First: 35}}
	for c, want := range map[[3]uint64]bool{ // term, nonce, version
		{0, 0, 0}: true, {5, 9, 8}: true, {10, 1, 15}: true, {40, 3, 50}: true, {30, 0, 35}: true,
		{10, 1, 16}: false, {20, 9, 21}: false, {40, 9, 35}: false, {40, 0, 41}: false, {50, 0, 35}: false,
	} {
		if h.Covers(&pdpb.RecordsCopy{Term: c[0], TermNonce: c[1], Version: c[2]}) != want {
			t.Errorf("%v is covered: %v", c, !want)
		}
	}
}

func TestOnlyStoresWithReplicasAndCopiesVouch(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{InitialStores: 3, Shards: 1})
	for _, name := range []string{"a", "b", "c"} {
		startStore(t, []string{p.Addr()}, name)
	}
	waitRunning(t, open(t, p.Addr()), 1)
	for _, c := range []struct {
		reported        map[uint64]bool
		protected, open bool
	}{
		{map[uint64]bool{4: true, 5: true}, false, false},
		{map[uint64]bool{1: false, 2: false}, false, false},
		{map[uint64]bool{1: true, 2: false}, true, false},
		{map[uint64]bool{1: true, 2: true}, true, true},
		{map[uint64]bool{1: false, 2: false, 3: false}, true, true},
	} {
		p.leading().withView(func(v *cluster.View) {
			if v.Vouched(c.reported, false) != c.protected || v.Vouched(c.reported, true) != c.open {
				t.Errorf("want %+v", c)
			}
		})
	}
}

func TestAServingDriverRefusesACopyAndGoesOn(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{InitialStores: 1, Shards: 1})
	store, _ := startStore(t, []string{p.Addr()}, "x")
	admin := open(t, p.Addr())
	waitRunning(t, admin, 1)
	term, unknown := p.leading(), &pdpb.RecordsCopy{Term: 1 << 30, TermNonce: 1, Version: 1 << 30}
	refused := func(addr string, saved *pdpb.RecordsCopy, text string) {
		t.Helper()
		store.mu.Lock()
		req := proto.CloneOf(store.identity)
		store.mu.Unlock()
		req.Boot, req.Addr, req.Copy = req.Boot+1, addr, saved
		_, err := stub(t, p.Addr()).Register(slowCall(t), req)
		wantError(t, err, text)
		if client.Refused(err) || p.leading() != term {
			t.Fatalf("the refusal has ended the store or the term: %v", err)
		}
	}
	refused("clone:1", nil, "may still run")
	refused("clone:2", unknown, "has seen records")
	term.copies.vouched.Store(new(time.Now().Add(-servingAfter)))
	refused("x:7600", unknown, "has seen records")
	status, err := admin.ClusterStatus(slowCall(t))
	if said := fmt.Sprint(status.GetFindings()); !strings.Contains(said, "clone:1") || !strings.Contains(said, "clone:2") {
		t.Errorf("health says %s, %v", said, err)
	}
}

func TestADriverThatLacksABootDoesNotEndItsStore(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{InitialStores: 2})
	waitReady(t, p)
	identity := &pdpb.RegisterRequest{DirectoryId: "x", Boot: 1, Addr: "x:7600", NewestLevel: uint32(level.Newest)}
	admitted, err := open(t, p.Addr()).Register(slowCall(t), identity)
	if err != nil {
		t.Fatal(err)
	}
	identity.Cluster, identity.Store, identity.Boot = admitted.Cluster, admitted.Store, 2
	heartbeat, _ := stub(t, p.Addr()).Heartbeat(t.Context())
	heartbeat.Send(&pdpb.StoreReport{Identity: identity})
	if _, err := heartbeat.Recv(); err == nil || client.Refused(err) {
		t.Fatalf("the store gets %v", err)
	}
	waittest.UntilNil(t, "the records count as outdated", func() error {
		if term := p.leading(); term == nil || !term.copies.outdated {
			return meta.ErrDeposed
		}
		return nil
	})
}

func TestADriverAtANewAddressWithholdsTheRecordedStores(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func() *process {
		ports, err := listen.FreePorts(3)
		if err != nil {
			t.Fatal(err)
		}
		at := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
		p := startEmbedded(t, Config{DataDir: dir, Addr: at(0), EtcdClientAddr: at(1), EtcdPeerAddr: at(2), MetricsAddr: "127.0.0.1:0", LeaseTTL: longLease})
		waitReady(t, p)
		return p
	}
	p, ids := start(), map[string]uint64{}
	expect := func(directory, addr string, boot uint64, stores int, ownBackup bool) {
		t.Helper()
		c := open(t, p.Addr())
		resp, err := c.Register(slowCall(t), &pdpb.RegisterRequest{
			Store: ids[directory], DirectoryId: directory, Boot: boot, Addr: addr, NewestLevel: uint32(level.Newest),
		})
		ids[directory] = resp.GetStore()
		found, _ := c.Discover(slowCall(t))
		if len(resp.GetStores()) != stores || (found.GetBackupId() != 0) != ownBackup {
			t.Fatalf("the store at %s gets %v, %v; the backup's ID is %d", addr, resp.GetStores(), err, found.GetBackupId())
		}
	}
	expect("a", "a:1", 1, 1, false)
	expect("b", "b:1", 1, 2, false)
	p.stop(t)
	p = start()
	expect("a", "clone:1", 2, 1, true)
	expect("b", "b:1", 2, 2, false)
}
