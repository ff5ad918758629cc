package pd

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
)

func TestADriverGivesUpRolesOnlyOnPurpose(t *testing.T) {
	addrs := etcdtest.FreeAddrs(t, 4)
	lax := Config{
		DataDir: t.TempDir(), TLS: tlstest.NewAuthority(t).Node(t),
		Addr: addrs[0], EtcdClientAddr: addrs[1], EtcdPeerAddr: addrs[2], MetricsAddr: addrs[3],
	}
	strict, insecure := lax, lax
	strict.TLS.RequireRole = true
	insecure.Insecure = true
	runs := func(c Config) {
		p := startEmbedded(t, c)
		waitReady(t, p)
		p.stop(t)
	}
	runs(strict)
	for range 2 { // a second start must not defeat the refusal
		s, err := New(lax)
		if err != nil {
			t.Fatal(err)
		}
		wantError(t, s.Run(slowCall(t)), "last ran with --tls-require-role")
	}
	runs(insecure)
	runs(lax)
}
