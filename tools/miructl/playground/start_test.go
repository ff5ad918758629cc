package playground

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// lateRouter refuses its first two writes and its first read.
type lateRouter struct {
	kvpb.UnimplementedKVServer
	forgets    bool
	puts, gets atomic.Int32
	values     sync.Map
}

func (r *lateRouter) Put(_ context.Context, put *kvpb.PutRequest) (*kvpb.PutResponse, error) {
	if r.puts.Add(1) <= 2 {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_NOT_READY, "no routes")
	}
	r.values.Store(string(put.Key), put.Value)
	return &kvpb.PutResponse{Applied: true}, nil
}

func (r *lateRouter) Get(_ context.Context, get *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	if r.gets.Add(1) == 1 {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_NO_QUORUM, "no leader")
	}
	value, _ := r.values.Load(string(get.Key))
	return &kvpb.GetResponse{Found: !r.forgets, Value: value.([]byte)}, nil
}

func TestTheStartRetriesRefusalsButNotWrongAnswers(t *testing.T) {
	for forgets, want := range map[bool]error{false: nil, true: errMisread} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		kvpb.RegisterKVServer(server, &lateRouter{forgets: forgets})
		go server.Serve(l)
		t.Cleanup(server.Stop)
		p := Playground{plan: plan{router: node{addr: l.Addr().String()}}}
		if err := p.awaitFirstKeys(t.Context()); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestMissingDaemonsComeWithInstallInstructions(t *testing.T) {
	p, err := newPlan(Config{BinDir: t.TempDir()}.withDefaults(), t.TempDir(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	said := p.checkBinaries().Error()
	installs := regexp.MustCompile(`go install github.com/miruvor/miruvor/(\S+)@\S`).FindAllStringSubmatch(said, -1)
	if len(installs) != 3 {
		t.Fatal(said)
	}
	for _, install := range installs {
		if _, err := os.Stat(filepath.Join("../../..", install[1], "main.go")); err != nil {
			t.Error(err)
		}
	}
}
