package etcd_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
)

func TestAnEtcdWithALongHistoryIsReportedUntilItIsCompacted(t *testing.T) {
	endpoint := etcdtest.Endpoint(t)
	client, err := etcd.Dial([]string{endpoint}, tlsconfig.Files{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	put, err := client.Put(t.Context(), "k", "v")
	if err != nil {
		t.Fatal(err)
	}
	if risk := etcd.Inspect(t.Context(), client, endpoint, 100); risk != "" {
		t.Errorf("a short history: %q", risk)
	}
	if risk := etcd.Inspect(t.Context(), client, endpoint, 1); !strings.Contains(risk, "--auto-compaction-retention") {
		t.Errorf("a long history: %q", risk)
	}
	if _, err := client.Compact(t.Context(), put.Header.Revision); err != nil {
		t.Fatal(err)
	}
	if risk := etcd.Inspect(t.Context(), client, endpoint, 1); risk != "" {
		t.Errorf("after a compaction: %q", risk)
	}
}
