package backup

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// slowCommits is a location whose commits take a second.
type slowCommits struct {
	Location
	t *testing.T
	// failing names a file whose commit fails.
	failing string
	running atomic.Int64
}

var errUpload = errors.New("the upload has failed")

func (s *slowCommits) Create(name string) (Writer, error) {
	file, err := overwrite(s.Location, name)
	return slowCommit{file, s, name}, err
}

func (s *slowCommits) WriteFile(ctx context.Context, name string, data []byte) error {
	s.mustBeIdle(name)
	return s.Location.WriteFile(ctx, name, data)
}

func (s *slowCommits) Remove(ctx context.Context, name string) error {
	s.mustBeIdle(name)
	return s.Location.Remove(ctx, name)
}

func (s *slowCommits) mustBeIdle(name string) {
	if n := s.running.Load(); n > 0 {
		s.t.Errorf("%s is written or removed during %d uploads", name, n)
	}
}

type slowCommit struct {
	Writer
	to   *slowCommits
	name string
}

func (w slowCommit) Commit(context.Context) error {
	defer w.to.running.Add(-1)
	if n := w.to.running.Add(1); n > maxUploads {
		w.to.t.Errorf("%d uploads at once", n)
	}
	time.Sleep(time.Second) // in simulated time
	w.Abandon()
	if w.name == w.to.failing {
		return errUpload
	}
	return nil
}

// createFiles writes a backup with one record in each file.
func createFiles(ctx context.Context, to Location, files int) (Manifest, error) {
	return createWith(ctx, to, Options{PartBytes: 1}, new(bulk.Progress), func(c *creation) error {
		for i := range files {
			if err := c.writeRecord(ctx, &kvpb.Record{Key: []byte{byte(i)}}); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestUploadsOverlapAndTheManifestWaitsForAll(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		to, began := &slowCommits{Location: Directory(t.TempDir()), t: t}, time.Now()
		m, err := createFiles(t.Context(), to, 3*maxUploads)
		if took := time.Since(began); err != nil || took != 3*time.Second || m.Ended.Sub(m.Started) != took {
			t.Fatalf("after %v: %v", took, err)
		}
		if err := m.Verify(t.Context(), to, new(bulk.Progress)); err != nil {
			t.Error(err)
		}
	})
}

func TestAnyFailedUploadFailsTheBackup(t *testing.T) {
	for _, failing := range []int{0, maxUploads, 3*maxUploads - 1} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			dir := t.TempDir()
			_, err := createFiles(t.Context(), &slowCommits{Location: Directory(dir), t: t, failing: partName(failing)}, 3*maxUploads)
			if left, _ := os.ReadDir(dir); !errors.Is(err, errUpload) || len(left) > 0 {
				t.Errorf("file %d: %v, and left %v", failing, err, left)
			}
		})
	}
}

func TestUploadsStayWithinTheirMemory(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		to, u, began := &slowCommits{Location: Directory(t.TempDir()), t: t}, newUploads(t.Context(), 100), time.Now()
		defer u.stop()
		for i, size := range []int64{40, 40, 40, 500} {
			file, _ := to.Create(partName(i))
			u.start(file, size)
		}
		if err := u.wait(); err != nil || time.Since(began) != 3*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestABackupStartsOverOnlyAfterItsUploadsHaveEnded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		from := &cutSource{lose: 1, loss: refusalFor(kvpb.Reason_REASON_CUT_LOST)}
		o := from.options(true)
		o.PartBytes = 1
		m, err := Create(t.Context(), from, &slowCommits{Location: Directory(t.TempDir()), t: t}, o, new(bulk.Progress))
		if err != nil || m.Keys != 200 || !strings.Contains(from.warnings[0], "starts over") {
			t.Errorf("%d keys, %v", m.Keys, err)
		}
	})
}
