package schedule

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAShardOfOneLargeNamespaceIsNamedAndNotSplit(t *testing.T) {
	for name, other := range map[string]cluster.NamespaceInfo{
		"beside a small one":           {Name: "wiki", Bytes: 1 << 20, Separable: true},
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

func TestLargeNamespacesAreSeparatedAlsoAfterASplitThatDidNot(t *testing.T) {
	for _, withNamespaces := range []bool{false, true} {
		m := oneLarge()
		sh := m.shards[0]
		sh.Split.ParentBytes = sh.Bytes
		if withNamespaces {
			sh.Split.Namespaces = []cluster.NamespaceInfo{{Name: "shop", Bytes: 6 * gib}, {Name: "wiki", Bytes: 4 * gib, Separable: true}}
		}
		m.runFor(5 * testWindow)
		if (len(m.attempts) > 0) != withNamespaces {
			t.Errorf("with namespaces %v: %d attempts", withNamespaces, len(m.attempts))
		}
	}
}

func TestANamespaceThatOverloadsItsStoreIsNamed(t *testing.T) {
	for overloads, want := range []string{"", pdpb.NoticeNamespaceHot} {
		m := oneLarge()
		sh := m.shards[0]
		sh.Bytes, sh.Writes, m.overloads = 1<<20, 50_000, uint64(overloads)
		sh.Split.Namespaces = []cluster.NamespaceInfo{{Name: "shop", Heat: 49_000}}
		m.runFor(testWindow / 4)
		sh.Leader = sh.Peer(1).ID // the model's overloads are those of store 1
		if got := m.splitNotices(); got != want {
			t.Errorf("with %d overloads a second, the notices are %q", overloads, got)
		}
	}
}
