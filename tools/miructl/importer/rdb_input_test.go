package importer

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func gzipped(content []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	w.Write(content)
	w.Close()
	return packed.Bytes()
}

func pipeOf(t *testing.T, stdin io.Reader) *RDB {
	return check[*RDB](t)(OpenRDB(t.Context(), "-", stdin, Database{}))
}

func namedPipe(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPipesAndGzipGiveWhatThePlainFileGives(t *testing.T) {
	plain := check[[]byte](t)(os.ReadFile("testdata/redis-8.8.rdb"))
	want, path := take(t, fileOf(t, plain, Database{}), "").describe(), namedPipe(t)
	go os.WriteFile(path, gzipped(plain), 0)
	for name, source := range map[string]*RDB{
		"gzip":           fileOf(t, gzipped(plain), Database{}),
		"gzip in parts":  fileOf(t, slices.Concat(gzipped(plain[:5]), gzipped(plain[5:])), Database{}),
		"standard input": pipeOf(t, iotest.OneByteReader(bytes.NewReader(plain))),
		"named pipe":     check[*RDB](t)(OpenRDB(t.Context(), path, nil, Database{})),
	} {
		if got := take(t, source, "").describe(); got != want {
			t.Errorf("%s gives\n%s", name, got)
		}
	}
}

func TestAnInputThatEndsEarlyOrIsDamagedIsRefused(t *testing.T) {
	// This version has no checksum, so only the staging can notice a damaged value.
	plain := []byte("REDIS0003\x00\x01k\x05value\xff")
	for _, whole := range [][]byte{plain, gzipped(plain)} {
		take(t, pipeOf(t, bytes.NewReader(whole)), "")
		for end := range whole {
			expectRefusal(t, pipeOf(t, bytes.NewReader(whole[:end])), "standard input is ")
		}
		expectRefusal(t, pipeOf(t, io.MultiReader(bytes.NewReader(whole), iotest.ErrReader(syscall.EIO))), "cannot be read to its end")
	}
	damaged := gzipped(plain)
	damaged[len(damaged)-8]++
	expectRefusal(t, pipeOf(t, bytes.NewReader(damaged)), "invalid checksum")
	expectRefusal(t, pipeOf(t, io.MultiReader(strings.NewReader("an endless text"), rand.Reader)), "is not an RDB file")
}

func TestAnInterruptEndsTheWaitForAPipe(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	path := namedPipe(t)
	if _, err := OpenRDB(ctx, path, nil, Database{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	silent := check[*os.File](t)(os.OpenFile(path, os.O_RDWR, 0))
	defer silent.Close()
	if _, err := Take(ctx, pipeOf(t, silent), "", io.Discard, new(atomic.Int64)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestTheAdviceForAnAppendOnlyDirectoryWorks(t *testing.T) {
	s := startRedis(t, "--appendonly", "yes", "--appendfsync", "always", "--appenddirname", "ann's log", "--appendfilename", "shop.aof")
	s.do("set", "k", "written after the base")
	var advice []string
	for _, name := range []string{"shop.aof.1.base.rdb", "shop.aof.1.incr.aof", "shop.aof.manifest", ""} {
		_, err := OpenRDB(t.Context(), filepath.Join(s.dir, "ann's log", name), nil, Database{})
		if err == nil || !strings.Contains(err.Error(), "belongs to an append-only file") {
			t.Fatalf("%q: %v", name, err)
		}
		advice = strings.Split(err.Error(), "\n")
	}
	port := check[[]int](t)(listen.FreePorts(1))[0]
	script := strings.NewReplacer("6390", strconv.Itoa(port), "redis-server", "exec redis-server").Replace(advice[1] + advice[2])
	server := exec.CommandContext(t.Context(), "sh", "-c", script)
	server.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Wait() })
	copied := NewRedis(Connection{Addrs: []string{loopback(port)}, Timeout: timeout}, Database{})
	waittest.UntilNil(t, "the copy is loaded", func() error { return copied.client.DBSize(t.Context()).Err() })
	if got := take(t, copied, ""); string(got.keys["k"].Value) != "written after the base" {
		t.Errorf("the copy has %v", got.keys)
	}
}

func TestANewerRDBFileIsImportedWithAWarning(t *testing.T) {
	got := take(t, fileOf(t, []byte("VALKEY081\x00\x01k\x01v\xff\x00\x00\x00\x00\x00\x00\x00\x00"), Database{}), "")
	if got.Keys != 1 || !strings.Contains(got.warnings[0], "VALKEY081, is newer") {
		t.Errorf("%+v, %q", got.Summary, got.warnings)
	}
}
