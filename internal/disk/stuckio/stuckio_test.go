package stuckio

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// startReader has one thread read a pipe in dir, which stands in for a disk. Each call of answer completes one read.
func startReader(t *testing.T, dir string) (answer func()) {
	if _, err := os.ReadFile("/proc/self/syscall"); err != nil {
		t.Log(err)
		t.Skip("needs a kernel that provides /proc/self/syscall")
	}
	file := filepath.Join(dir, "table")
	if err := unix.Mkfifo(file, 0o600); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Open(file, unix.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		for more := []byte{1}; more[0] == 1; read <- struct{}{} {
			unix.Read(fd, more)
		}
	}()
	send := func(more byte) {
		unix.Write(fd, []byte{more})
		<-read
	}
	t.Cleanup(func() {
		send(0)
		unix.Close(fd)
	})
	return func() { send(1) }
}

func awaitWait(t *testing.T, d *Detector) Wait {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); runtime.Gosched() {
		d.Scan()
		if w := d.Check(); w.Checks >= 3 {
			return w
		}
	}
	t.Fatal("no thread is stuck")
	return Wait{}
}

func TestAStuckReadIsFoundOnlyInAWatchedDirectory(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	startReader(t, dir)
	if w := awaitWait(t, New(link)); w.Call != "read" || filepath.Base(w.File) != "table" {
		t.Errorf("found %+v", w)
	}
	other := New(t.TempDir())
	other.Scan()
	if w := other.Check(); w != (Wait{}) {
		t.Errorf("found %+v", w)
	}
}

func TestAThreadThatAlwaysWaitsButProgressesIsNotStuck(t *testing.T) {
	dir := t.TempDir()
	answer, d := startReader(t, dir), New(dir)
	awaitWait(t, d)
	answer()
	awaitWait(t, New(dir)) // it sleeps in the same call again
	if w := d.Check(); w != (Wait{}) {
		t.Errorf("found %+v", w)
	}
}

func BenchmarkScan(b *testing.B) {
	d := New(b.TempDir())
	for b.Loop() {
		d.Scan()
	}
	threads, _ := os.ReadDir(threadsDir)
	b.ReportMetric(float64(len(threads)), "threads")
}
