// Package etcdcompare compares a server of etcd's v3 API with the embedded etcd. Only tests import it.
//
// [Record] sends seeded random requests to a new etcd, in real time, and notes the answers. [Conversation.Replay] sends the
// same requests to another server, which may run in virtual time, and reports the first answer that differs.
//
// A seed fixes the whole conversation. Requests go one at a time, and the events of watches are compared only once a
// progress notification has shown that they are complete. So it does not matter how a server groups revisions into responses.
//
//	to change                                 edit
//	which steps there are, and how often      generate.go
//	the keys and options of KV requests       generate_kv.go
//	how a step calls a server                 session.go; session_watch.go
//	what is compared of a message             format.go
//	the cases that the seeds must reach       reach.go
package etcdcompare

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/listen"
)

// A report shows contextSteps before the one that differs, each cut to reportWidth.
const contextSteps, reportWidth = 15, 200

// Server is an empty etcd, with the default limits.
type Server struct {
	// Routers are two connections to it. Each step uses one of them.
	Routers [2]*grpc.ClientConn
	// Pass lets virtual time pass, in which a lease expires and history is trimmed. It may also move the data.
	//
	// It is nil for the embedded etcd. That has its lease revoked instead.
	Pass func(time.Duration)
}

// Conversation is a sequence of requests, with etcd's answers.
type Conversation struct{ steps []step }

type step struct {
	router  int
	request string
	// run returns a server's answer as text.
	run    func(*session, *router) string
	answer string
}

// Record makes a conversation of at least the given number of steps.
func Record(t testing.TB, seed uint64, steps int) *Conversation {
	server, stop := startEtcd(t, etcdsOwnQuota)
	defer stop()
	g := &generator{random: rand.New(rand.NewPCG(seed, 0)), etcd: newSession(t.Context(), server)}
	defer g.etcd.close()
	g.generate(steps)
	return &Conversation{g.steps}
}

// Replay returns an error that shows the first difference, and the steps before it.
func (c *Conversation) Replay(t testing.TB, server Server) error {
	s := newSession(t.Context(), server)
	defer s.close()
	for i, step := range c.steps {
		if got := step.run(s, s.routers[step.router]); got != step.answer {
			return fmt.Errorf("step %d differs:\n%s%s%s", i,
				c.format(max(0, i-contextSteps), i, reportWidth), c.format(i, i+1, 10*reportWidth), describeDifference(step.answer, got))
		}
	}
	return nil
}

// String returns all steps, of which only the longest are cut.
func (c *Conversation) String() string { return c.format(0, len(c.steps), 100*reportWidth) }

func (c *Conversation) format(first, end, width int) string {
	var text strings.Builder
	for i, step := range c.steps[first:end] {
		fmt.Fprintf(&text, "%4d router %d> %.*s\n         etcd: %.*s\n", first+i, step.router, width, step.request, width, step.answer)
	}
	return text.String()
}

func describeDifference(want, got string) string {
	same := 0
	for same < min(len(want), len(got)) && want[same] == got[same] {
		same++
	}
	if same <= reportWidth {
		return fmt.Sprintf("      but got: %.*s", 10*reportWidth, got)
	}
	from := same - reportWidth
	return fmt.Sprintf("from byte %d on:\n         etcd: %.*s\n      but got: %.*s", from, 2*reportWidth, want[from:], 2*reportWidth, got[from:])
}

// etcdsOwnQuota selects the default of etcd.
const etcdsOwnQuota = 0

func startEtcd(t testing.TB, quotaBytes int64) (server Server, stop func()) {
	etcd := embedEtcd(t, func(config *embed.Config) { config.EnableGRPCGateway, config.QuotaBackendBytes = false, quotaBytes })
	conn, err := dial.GRPC(etcd.Clients[0].Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	return Server{Routers: [2]*grpc.ClientConn{conn, conn}}, func() {
		_ = conn.Close()
		etcd.Close()
	}
}

func embedEtcd(t testing.TB, adjust func(*embed.Config)) *embed.Etcd {
	must := func(err error) {
		if err != nil {
			t.Fatal("starting etcd:", err)
		}
	}
	ports, err := listen.FreePorts(2)
	must(err)
	loopback := func(port int) []url.URL { return []url.URL{{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", port)}} }
	config := embed.NewConfig()
	config.Dir, config.UnsafeNoFsync, config.TickMs, config.ElectionMs = t.TempDir(), true, 10, 100
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	config.ListenClientUrls, config.ListenPeerUrls = loopback(ports[0]), loopback(ports[1])
	config.AdvertiseClientUrls, config.AdvertisePeerUrls = config.ListenClientUrls, config.ListenPeerUrls
	config.InitialCluster = config.InitialClusterFromName(config.Name)
	adjust(config)
	etcd, err := embed.StartEtcd(config)
	must(err)
	<-etcd.Server.ReadyNotify()
	return etcd
}
