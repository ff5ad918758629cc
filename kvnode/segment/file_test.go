package segment

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// unbackedPage raises SIGBUS when it is written, as a header does on a full btrfs.
func unbackedPage(s *store, dir string) []byte {
	empty, err := os.Create(filepath.Join(dir, "empty"))
	s.ok(err)
	defer empty.Close()
	page, err := unix.Mmap(int(empty.Fd()), 0, headerBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	s.ok(err)
	return page
}

func TestFailedHeaderWriteLosesNothing(t *testing.T) {
	for _, disk := range []bool{false, true} {
		s := newStore(t, 64<<10, 1<<20)
		s.kill()
		s.options.Disk, s.options.Path = disk, filepath.Join(t.TempDir(), "log")
		s.start()
		log := newLog(1)
		s.begin(map[ident.PeerID]raftlog.Persisted{peer(1): {
			Shard: 1, Generation: 1, Peer: peer(1), Base: log.Base(), HardState: log.HardState(),
		}})
		frames := []raftlog.Frame{log.Append(hardState(term1, 0, log.Base().Index), entries(log.Base().Index+1, 1, term1, 100))}

		f := s.writer.current
		header := f.page
		f.page = unbackedPage(s, t.TempDir())
		err := errors.Join(s.writer.Write(frames), s.writer.syncNow())
		s.ok(unix.Munmap(f.page))
		f.page = header
		if !disk {
			if !errors.Is(err, ErrFull) {
				t.Fatalf("got %v, want ErrFull", err)
			}
			err = s.writer.Write(frames)
		}
		s.ok(err)

		s.kill()
		s.start()
		found, err := s.dir.Recover(s.manifest)
		s.ok(err)
		if got := len(found.Persisted[peer(1)].Entries); got != 1 {
			t.Errorf("disk=%v: recovered %d entries, want 1; lost: %v", disk, got, found.Lost)
		}
	}
}
