package schedule

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestHealthSuggestsSpreadingInTime(t *testing.T) {
	for name, c := range map[string]struct {
		shardBytes, bytes uint64
		heat              float64
		lasts             time.Duration
		want              string
	}{
		"half full":         {shardBytes: 4 * gib, bytes: 4 * gib},
		"compressed well":   {shardBytes: 2 * gib, bytes: 9 * gib},
		"beside other keys": {shardBytes: 7 * gib, bytes: gib},
		"nearly full":       {shardBytes: 6 * gib, bytes: 6 * gib, want: pdpb.NoticeNamespaceLarge},
		"with small keys":   {shardBytes: 6 * gib, bytes: 3 * gib, want: pdpb.NoticeNamespaceLarge},
		"too large":         {shardBytes: 9 * gib, bytes: 9 * gib, want: pdpb.NoticeSplitOneNamespace},
		"busy":              {heat: 14_000, lasts: 2 * testWindow},
		"a burst":           {heat: 16_000, lasts: testWindow / 2},
		"hot":               {heat: 16_000, lasts: 2 * testWindow, want: pdpb.NoticeNamespaceHot},
	} {
		m := withNamespaces(namespaceAt("shop", 3, c.bytes, c.heat))
		m.shards[0].Bytes = c.shardBytes
		m.runFor(c.lasts)
		issues := fmt.Sprint(Issues(m.input(m.paint())))
		if m.splitNotices() != c.want || strings.Contains(issues, "`miructl namespace spread shop`") != (c.want != "") {
			t.Errorf("%s: the notices %q: %s", name, m.splitNotices(), issues)
		}
	}
}

func TestHealthDoesNotSuggestSpreadingAnEtcd(t *testing.T) {
	for _, bytes := range []uint64{6 * gib, 9 * gib} {
		n := namespaceAt("k8s", 3, bytes, 16_000)
		n.Etcd = true
		m := withNamespaces(n)
		m.shards[0].Bytes = bytes
		m.runFor(2 * testWindow)
		if issues := fmt.Sprint(Issues(m.input(m.paint()))); strings.Contains(issues, "namespace spread") || !strings.Contains(issues, "k8s --etcd-history") {
			t.Errorf("with %d bytes: %s", bytes, issues)
		}
	}
}
