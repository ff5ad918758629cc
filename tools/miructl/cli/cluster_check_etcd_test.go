package cli

import (
	"crypto/tls"
	"io"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// serveHandshakes returns the address of a port that only completes TLS handshakes.
func serveHandshakes(t *testing.T, ca tlstest.Authority) string {
	config, err := ca.Node(t).ServerConfig("h2")
	if err != nil {
		t.Fatal(err)
	}
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _ = io.Copy(io.Discard, tls.Server(conn, config))
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestAPortForEtcdIsBlamedOnlyIfItsRouterAnswers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ca, e := tlstest.NewAuthority(t), &env{}
		e.TLS, e.Dial = ca.Anonymous(), nettest.Dial
		const closed = "127.0.0.1:1" // in the network of this test
		router, sound, behind, foreign := serveHandshakes(t, ca), serveHandshakes(t, ca), serveHandshakes(t, ca), serveHandshakes(t, tlstest.NewAuthority(t))
		got := (&etcdProbes{env: e}).run(t.Context(), []*pdpb.RouterReport{
			{GrpcAddr: router},
			{GrpcAddr: "0.0.0.0:1", PeerAddr: router, EtcdAddr: sound},
			{GrpcAddr: closed, EtcdAddr: behind},
			{GrpcAddr: router, EtcdAddr: closed},
			{GrpcAddr: router, EtcdAddr: foreign},
		})
		if err, tested := got[sound]; !tested || err != nil || got[closed] == nil || got[foreign] == nil || len(got) != 3 {
			t.Errorf("%s is sound, %s is foreign and %s is out of reach, but got %v", sound, foreign, behind, got)
		}
	})
}

func TestInitNamesThePortsAndTheRestartThatAChangeNeeds(t *testing.T) {
	running := bundle.Plan{ID: "a"}
	withEtcd := bundle.Plan{ID: "a", Etcd: "k8s"}
	for _, c := range []struct {
		before, plan  bundle.Plan
		port, restart bool
	}{
		{bundle.Plan{}, running, false, false},
		{bundle.Plan{}, withEtcd, true, false},
		{running, withEtcd, true, true},
		{withEtcd, withEtcd, true, false},
		{withEtcd, running, false, true},
	} {
		if got := portsAdvice(c.before, c.plan, "dir"); strings.Contains(got, "2379") != c.port || strings.Contains(got, "restart") != c.restart {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
