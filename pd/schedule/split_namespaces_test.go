package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

func TestAShardOfOneLargeNamespaceIsNamedAndNotSplit(t *testing.T) {
	for name, other := range map[string]cluster.NamespaceInfo{
		"beside a small one":           {Name: "wiki", Bytes: 1 << 20, Hash: 1 << 27},
		"beside one with a close hash": {Name: "wiki", Bytes: 4 * gib},
	} {
		m := oneLarge()
		m.shards[0].Split.Namespaces = []cluster.NamespaceInfo{{Name: "shop", Bytes: 6 * gib}, other}
		m.runFor(5 * testWindow)
		if len(m.attempts) > 0 || m.splitNotices() != pdpb.NoticeSplitOneNamespace || !strings.Contains(m.whySplit(), "namespace shop holds most") {
			t.Errorf("%s: %d attempts, the notices %q and\n%s", name, len(m.attempts), m.splitNotices(), m.whySplit())
		}
	}
}

func TestManySmallNamespacesAreDividedAlsoAfterASplitThatDidNot(t *testing.T) {
	for _, namespaces := range []int{0, 20} {
		m := oneLarge()
		sh := m.shards[0]
		sh.Split.ParentBytes, sh.Split.SiblingHashes = sh.Bytes, 1<<28
		for i := range namespaces {
			sh.Split.Namespaces = append(sh.Split.Namespaces, namespaceAt(fmt.Sprint("n", i), i+1, gib/2, 0))
		}
		m.runFor(5 * testWindow)
		if len(m.attempts) != namespaces/20 || (namespaces > 0 && len(m.shard(m.lastShard).Split.Namespaces) != 10) {
			t.Errorf("with %d namespaces: %d attempts, cuts %v", namespaces, len(m.attempts), m.cuts)
		}
	}
}

// namespaceAt counts the hash in multiples of the narrowest shard.
func namespaceAt(name string, at int, bytes uint64, heat float64) cluster.NamespaceInfo {
	return cluster.NamespaceInfo{Name: name, Hash: partition.Hash(at * cluster.MinShardHashes), Bytes: bytes, Heat: heat}
}

// withNamespaces has enough small shards for its stores, of which the first has the namespaces.
func withNamespaces(all ...cluster.NamespaceInfo) *model {
	m := oneLarge()
	m.shards[0].Bytes, m.shards[0].Split.Namespaces = 1<<20, all
	return m
}

func TestEachBusyOrLargeNamespaceGetsAnotherShardWithOneSplit(t *testing.T) {
	m := withNamespaces(namespaceAt("a", 3, 0, 600), namespaceAt("idle", 4, 0, 0), namespaceAt("b", 5, gib, 0), namespaceAt("c", 6, 0, 900))
	m.runFor(testWindow / 2)
	if why := m.whySplit(); !strings.Contains(why, "fewer than two have 1.0 GiB, or have served 500 request units/s") {
		t.Errorf("before the load has lasted: %s", why)
	}
	m.runFor(5 * testWindow)
	m.full(t, 3)
	for _, sh := range m.shards {
		if in := sh.Split.Namespaces; len(in) > 2 || (len(in) == 2 && in[0].Name != "idle" && in[1].Name != "idle") {
			t.Errorf("shard %v has %v", sh.ID, in)
		}
	}
	if len(m.attempts) != 2 || !within(m.leaders(), 1) {
		t.Errorf("%d attempts, leaders %v", len(m.attempts), m.leaders())
	}
}

func TestBurstsSeparateNoNamespaces(t *testing.T) {
	m := withNamespaces(namespaceAt("a", 3, 0, 600), namespaceAt("b", 5, 0, 600))
	for range 4 {
		m.shards[0].Split.Namespaces[0].Heat = 0
		m.runFor(time.Second)
		m.shards[0].Split.Namespaces[0].Heat = 600
		m.runFor(testWindow - time.Second)
	}
	if len(m.attempts) > 0 {
		t.Errorf("%d attempts", len(m.attempts))
	}
}

func TestHealthNamesTheCommandForABusyNamespaceBesideOneInUse(t *testing.T) {
	for heat, want := range []string{"", "miructl namespace isolate shop"} {
		m := withNamespaces(namespaceAt("shop", 3, 0, 600), namespaceAt("wiki", 5, 0, float64(heat)))
		m.runFor(2 * testWindow)
		issues := Issues(m.input(m.paint()))
		if len(m.attempts) > 0 || len(issues) != heat || !strings.Contains(fmt.Sprint(issues), want) {
			t.Errorf("%d attempts, and the issues %v", len(m.attempts), issues)
		}
	}
}

func TestWhatAnIsolationLeavesOverStillSplitsBySize(t *testing.T) {
	m := oneLarge()
	rest := &m.shards[0].Split
	rest.ParentBytes, rest.SiblingBytes, rest.SiblingHashes = 10*gib, 40<<20, cluster.MinShardHashes
	m.runFor(3 * testWindow)
	if len(m.attempts) != 1 {
		t.Errorf("%d attempts: %s", len(m.attempts), m.whySplit())
	}
}

func TestIsolatedShardsAreBalancedAndDoNotKeepOthersFromSpreading(t *testing.T) {
	m := splitModel(slices.Repeat([]uint64{2 * gib}, 12)...)
	for _, sh := range m.shards[1:] {
		sh.Split.Range.Last = cluster.MinShardHashes - 1
	}
	m.join(nil)
	settle(t, m)
	if len(m.attempts) != 3 || !within(m.leaders(), 1) || slices.Min(m.replicas()) < 9 {
		t.Errorf("%d attempts, leaders %v, replicas %v", len(m.attempts), m.leaders(), m.replicas())
	}
}

func TestAnIsolationThatCannotEndIsRefusedBeforeItsFirstSplit(t *testing.T) {
	shop := namespaceAt("shop", 50, 0, 0)
	for want, arrange := range map[string]func(*model){
		"<nil>":                                 func(m *model) { m.store(2).MaxReplicas = 16 },
		"store 2 has 12 of at most 15 replicas": func(m *model) { m.store(2).MaxReplicas = 15 },
		"store 3 has no room for a copy": func(m *model) {
			m.shards[0].Bytes, m.store(3).CapacityBytes, m.store(3).AvailableBytes = 10*gib, 20*gib, 20*gib
		},
		"too close to that of a and b:": func(m *model) {
			m.shards[0].Split.Namespaces = []cluster.NamespaceInfo{{Name: "far"}, {Name: "a", Hash: shop.Hash - 9}, shop, {Name: "b", Hash: shop.Hash + 9}}
		},
	} {
		m := withNamespaces(shop)
		arrange(m)
		plan, err := Isolate(m.input(m.paint()), shop)
		if !strings.Contains(fmt.Sprint(err), want) || (err == nil && len(plan.Cuts) != 2) {
			t.Errorf("got %v, %v, want %s", plan.Cuts, err, want)
		}
	}
}

func TestANamespaceThatOverloadsItsStoreIsNamed(t *testing.T) {
	for overloads, want := range []string{"", pdpb.NoticeNamespaceHot} {
		m := oneLarge()
		sh := m.shards[0]
		sh.Bytes, sh.Heat, m.overloads = 1<<20, 50_000, uint64(overloads)
		sh.Split.Namespaces = []cluster.NamespaceInfo{{Name: "shop", Heat: 49_000}}
		m.runFor(testWindow / 4)
		sh.Leader = sh.Peer(1).ID // the model's overloads are those of store 1
		if got := m.splitNotices(); got != want {
			t.Errorf("with %d overloads a second, the notices are %q", overloads, got)
		}
	}
}

func TestNarrowShardsDoNotCountAgainstMaxReplicas(t *testing.T) {
	m := oneLarge()
	m.rules.SplitMaxReplicas = 13
	m.addShard(1<<20, 1, 2, 3)
	m.shards[12].Split.Range.Last = cluster.MinShardHashes - 1
	m.runFor(3 * testWindow)
	if len(m.attempts) != 1 {
		t.Errorf("%d attempts: %s", len(m.attempts), m.whySplit())
	}
}

func TestSeparationsLeaveRoomForSplitsBySizeAndSaySo(t *testing.T) {
	m := withNamespaces(namespaceAt("a", 3, 0, 600), namespaceAt("b", 5, 0, 600))
	m.rules.SplitMaxReplicas = 16
	m.runFor(3 * testWindow)
	issues := fmt.Sprint(Issues(m.input(m.paint())))
	if len(m.attempts) > 0 || !strings.Contains(m.splitNotices(), pdpb.NoticeSplitNeedsStores) || !strings.Contains(issues, "separations stop at 12") {
		t.Fatalf("%d attempts, and the issues %s", len(m.attempts), issues)
	}
	m.shards[0].Bytes = 10 * gib
	m.runFor(3 * testWindow)
	if len(m.attempts) == 0 {
		t.Errorf("a large shard does not split: %s", m.whySplit())
	}
}

// afterTenants returns 16 empty shards on three stores, after tenants were isolated and removed. It heeds the first warning.
func afterTenants(t *testing.T, tenants int) (m *model, warning string) {
	t.Helper()
	m = splitModel(make([]uint64, 16)...)
	for i, sh := range m.shards {
		sh.Split.Range = partition.Range{First: partition.Hash(i << 28), Last: partition.Hash((i+1)<<28 - 1)}
	}
	for i := 0; i < tenants; {
		name := fmt.Sprint("tenant", i)
		plan, err := Isolate(m.input(m.paint()), cluster.NamespaceInfo{Name: name, Hash: partition.Of([]byte(name))})
		if err != nil {
			t.Fatal(err)
		}
		if plan.Warning != "" {
			return m, plan.Warning
		}
		if len(plan.Cuts) == 0 {
			i++
			continue
		}
		m.cuts = map[ident.ShardID]partition.Hash{plan.Shard.ID: plan.Cuts[0]}
		m.replaceByChildren(m.shard(plan.Shard.ID))
	}
	return m, ""
}

func (m *model) widest() *mShard {
	return slices.MaxFunc(m.shards, func(a, b *mShard) int { return cmp.Compare(cluster.Width(a.Split.Range), cluster.Width(b.Split.Range)) })
}

func TestLargeShardsSplitAfterManyTenants(t *testing.T) {
	for _, tenants := range []int{0, 16, 50, 1000} {
		m, warning := afterTenants(t, tenants)
		if strings.Contains(warning, "the room of automatic splits") != (tenants == 1000) {
			t.Errorf("%d tenants have left %d shards: %v", tenants, len(m.shards), warning)
		}
		m.widest().Bytes, m.bytesPerTick = 1000*gib, 1000*gib
		m.runFor(10 * testWindow)
		// An isolation at the end of a range adds one shard, and is credited with two.
		if n := len(m.attempts); n < 16 || n > 24 {
			t.Errorf("after %d tenants, split.max-replicas allowed %d splits", tenants, n)
		}
	}
}

func TestABusyShardSplitsAfterManyTenants(t *testing.T) {
	m, _ := afterTenants(t, 50)
	for range 3 {
		m.join(nil)
	}
	m.widest().Heat = 6000
	settle(t, m)
	if len(m.attempts) != 1 {
		t.Errorf("%d attempts", len(m.attempts))
	}
}

func TestAnIsolationWarnsIfItTakesTheRoomOfAutomaticSplits(t *testing.T) {
	shop := namespaceAt("shop", 50, 0, 0)
	for most, short := range map[int]bool{23: true, 24: false} {
		for _, auto := range []bool{false, true} {
			m := withNamespaces(shop)
			m.rules.SplitAutoOff, m.rules.SplitMaxReplicas, m.store(2).MaxReplicas = !auto, 4096, most
			plan, err := Isolate(m.input(m.paint()), shop)
			if err != nil || (plan.Warning != "") != (short && auto) {
				t.Errorf("with at most %d replicas and split.auto %v: the warning %q, %v", most, auto, plan.Warning, err)
			}
		}
	}
}

func TestHealthNotesWhatIsolationsLeaveBehind(t *testing.T) {
	m := withNamespaces(namespaceAt("shop", 0, 0, 0))
	expect := func(when, want string) {
		t.Helper()
		if got := m.splitNotices(); got != want {
			t.Errorf("%s: the notices are %q, want %q", when, got, want)
		}
	}
	m.rules.StoreReplicas = 16
	expect("without an isolation", "")
	m.rules.StoreReplicas = 18
	m.shards[0].Split.Range.Last = cluster.MinShardHashes - 1
	expect("with an isolation and room", "")
	m.rules.StoreReplicas = 16
	expect("at the limit", pdpb.NoticeIsolationEndedSplits)
	m.shards[0].Split.Namespaces = nil
	expect("after the removal", pdpb.NoticeIsolationUnused+pdpb.NoticeIsolationEndedSplits)
	m.rules.SplitAutoOff = true
	expect("without automatic splits", pdpb.NoticeIsolationUnused)
}
