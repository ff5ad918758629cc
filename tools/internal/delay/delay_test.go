package delay_test

import (
	"bytes"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/delay"
	"github.com/miruvor/miruvor/tools/internal/workload"
)

func TestAnEchoTakesAtLeastTheRoundTrip(t *testing.T) {
	const want = 2 * time.Millisecond
	if got, err := delay.MeasureRoundTrip(want); err != nil || got < want {
		t.Errorf("an echo took %v (%v), want at least %v", got, err, want)
	}
}

func TestAllBytesArriveInOrderBeforeTheConnectionCloses(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	sent := make([]byte, 1<<20)
	workload.Filler(sent, 1)
	go func() {
		if conn, err := server.Accept(); err == nil {
			defer conn.Close()
			_, _ = conn.Write(sent) // the client compares
		}
	}()
	p, err := delay.NewProxy(server.Addr().String(), 10*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	client, err := net.Dial("tcp", p.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes arrived, or other bytes (%v)", len(got), len(sent), err)
	}
}

func TestASyncTakesAtLeastItsDelay(t *testing.T) {
	if err := delay.CheckTracer(t.Context()); err != nil {
		t.Skipf("needs strace, and the right to trace a process\n%v", err)
	}
	const want = 50 * time.Millisecond
	log := filepath.Join(t.TempDir(), "syncs")
	command := append(delay.SyncCommand(want, log), "sync", log)
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if got, err := delay.MedianSync(log); err != nil || got < want {
		t.Errorf("a sync took %v (%v), want at least %v", got, err, want)
	}
}

func TestATracerThatMayNotTraceIsOfNoUse(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, delay.Tracer), []byte("#!/bin/sh\necho not permitted >&2\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if err := delay.CheckTracer(t.Context()); err == nil || !strings.Contains(err.Error(), "not permitted") {
		t.Errorf("got %v, want the tracer's complaint", err)
	}
}
