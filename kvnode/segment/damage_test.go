package segment

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// killedStore returns a store that was killed with two replicas in several
// files, and what it had written.
func killedStore(t *testing.T) (*store, map[ident.PeerID]raftlog.Persisted) {
	t.Helper()
	s := newStore(t, 4<<10, 256<<10)
	logs := []*raftlog.Log{newLog(1), newLog(2)}
	s.write(logs[0].Image(), logs[1].Image())
	for i := range uint64(8) {
		var turn []raftlog.Frame
		for _, log := range logs {
			turn = append(turn, log.Append(hardState(term1, 7, 10+i), entries(11+i, 1, term1, 600)))
		}
		s.write(turn...)
	}
	if len(s.files()) < 3 {
		t.Fatalf("this was to be written to three files: %v", s.files())
	}
	s.kill()
	want := map[ident.PeerID]raftlog.Persisted{}
	for i, log := range logs {
		f := log.Image()
		want[f.Peer] = raftlog.Persisted{
			Shard: ident.ShardID(i + 1), Generation: 1, Peer: f.Peer,
			Base: f.Base, HardState: f.HardState, Entries: f.Entries,
		}
	}
	s.expectWhole(want)
	return s, want
}

// look starts a life only to see what it recovers.
func (s *store) look() (*Recovery, error) {
	s.t.Helper()
	s.start()
	defer s.kill()
	return s.dir.Recover(s.manifest)
}

// expectWhole fails unless all of it is recovered.
func (s *store) expectWhole(want map[ident.PeerID]raftlog.Persisted) {
	s.t.Helper()
	found, err := s.look()
	s.ok(err)
	if d := unlike(found, want); d != "" {
		s.t.Fatal(d)
	}
}

func unlike(found *Recovery, want map[ident.PeerID]raftlog.Persisted) string {
	if len(found.Void) > 0 {
		return "void: " + found.Void[0].Error()
	}
	for p, k := range want {
		if d := differs(found.Persisted[p], k); d != "" {
			return p.String() + ": " + d
		}
	}
	if len(found.Persisted) != len(want) {
		return "more was found than was written"
	}
	return ""
}

// expectVoid fails unless nothing is taken for whole, for the given reason.
func (s *store) expectVoid(reason string) {
	s.t.Helper()
	found, err := s.look()
	s.ok(err)
	if len(found.Persisted) > 0 || found.Void[0] == nil {
		s.t.Fatalf("damaged files were taken for whole: %+v", found)
	}
	if !strings.Contains(found.Void[0].Error(), reason) {
		s.t.Fatalf("void because %q, not because %q", found.Void[0], reason)
	}
}

func TestMissingFileInvalidatesTheSequence(t *testing.T) {
	s, want := killedStore(t)
	for _, path := range s.files() {
		s.ok(os.Rename(path, path+".away"))
		s.expectVoid("it is missing")
		s.ok(os.Rename(path+".away", path))
	}
	s.expectWhole(want)
}

func TestTruncatedFileInvalidatesTheSequence(t *testing.T) {
	for at := range 2 {
		for _, size := range []int64{0, 100, headerBytes, headerBytes + 5, headerBytes + 1000} {
			s, _ := killedStore(t)
			s.ok(os.Truncate(s.files()[at], size))
			s.expectVoid("it ends after")
		}
	}
}

// Each byte of each file is corrupted twice: in all bits, and in one bit.
func TestFlippedByteIsDetected(t *testing.T) {
	slowtest.Skip(t)
	s, want := killedStore(t)
	s.start()
	for _, path := range s.files() {
		content, err := os.ReadFile(path)
		s.ok(err)
		length := int(binary.LittleEndian.Uint32(content[publishedAt:]))
		for at := range content {
			counts := at < headerSumAt+4 || (at >= publishedAt && at < publishedAt+publishedBytes) ||
				(at >= headerBytes && at < headerBytes+length)
			for _, mask := range []byte{0xff, 1 << (at % 8)} {
				overwrite(t, path, at, content[at]^mask)
				found, err := s.dir.Recover(s.manifest)
				s.ok(err)
				switch d := unlike(found, want); {
				case counts && (len(found.Persisted) > 0 || found.Void[0] == nil):
					t.Fatalf("%s: byte %d was flipped, and the log taken for whole", filepath.Base(path), at)
				case !counts && d != "":
					t.Fatalf("%s: byte %d means nothing, and yet %s", filepath.Base(path), at, d)
				}
			}
			overwrite(t, path, at, content[at])
		}
	}
}

func overwrite(t *testing.T, path string, at int, b ...byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(b, int64(at)); err != nil {
		t.Fatal(err)
	}
}

func TestBytesBeyondThePublishedLengthAreATornTail(t *testing.T) {
	s, want := killedStore(t)
	for _, path := range s.files()[:1] {
		info, err := os.Stat(path)
		s.ok(err)
		overwrite(t, path, int(info.Size()), []byte("what a dying process left")...)
	}
	s.expectWhole(want)
}

func TestFilesOfAnotherOwnerAreRejected(t *testing.T) {
	for _, c := range []struct {
		reason string
		become func(*Owner)
	}{
		{"belongs to cluster", func(o *Owner) { o.Cluster++ }},
		{"belongs to store", func(o *Owner) { o.Store++ }},
		{"belongs to the data directory", func(o *Owner) { o.Directory[0]++ }},
		{"before the machine rebooted", func(o *Owner) { o.OSBoot = "another-boot" }},
	} {
		s, _ := killedStore(t)
		c.become(&s.options.Owner)
		s.expectVoid(c.reason)
	}
}

func TestCopiedDirectoryIsRejected(t *testing.T) {
	s, _ := killedStore(t)
	for _, path := range s.files() {
		copyOver(t, path)
	}
	s.expectVoid("it is a copy")
}

// An older copy overwrites the files in place, so the inodes still match.
func TestOlderCopyIsRejected(t *testing.T) {
	s := newStore(t, 4<<10, 256<<10)
	log, next := newLog(1), uint64(11)
	s.write(log.Image())
	turn := func() {
		s.write(log.Append(hardState(term1, 0, next-1), entries(next, 1, term1, 600)))
		next++
	}
	grow := func(files int) {
		for len(s.files()) < files {
			turn()
		}
	}
	grow(2) // the record changed just now
	turn()  // so this is in the files and not in the record
	turn()
	old := contents(t, s.files())
	grow(3) // the record has changed again
	turn()
	now := contents(t, s.files())
	s.kill()

	restore(t, old)
	s.expectVoid("older copy")
	restore(t, now)
	found, err := s.look()
	s.ok(err)
	if kept := keptOne(t, found); kept.Last().Index != next-1 {
		t.Fatalf("the log ends at %d", kept.Last().Index)
	}
}

// One file is older than the rest. The manifest lacks its final length, but the next file
// records it.
func TestOlderCopyOfOneFileIsRejected(t *testing.T) {
	s := newStore(t, 8<<10, 256<<10)
	log, next := newLog(1), uint64(11)
	s.write(log.Image())
	turn := func() {
		s.write(log.Append(hardState(term1, 0, next-1), entries(next, 1, term1, 600)))
		next++
	}
	for len(s.files()) < 2 {
		turn()
	}
	turn()
	old := contents(t, s.files()[:1])
	for s.writer.current.name.number == 1 {
		turn()
	}
	if len(s.files()) != 2 {
		t.Fatalf("the record was not to change: %v", s.files())
	}
	s.kill()
	restore(t, old)
	s.expectVoid("and was left with")
}

func contents(t *testing.T, paths []string) map[string][]byte {
	t.Helper()
	m := map[string][]byte{}
	for _, p := range paths {
		b, err := os.ReadFile(p)
		if err != nil {
			t.Fatal(err)
		}
		m[p] = b
	}
	return m
}

// restore writes contents over the files, which stay the same files.
func restore(t *testing.T, contents map[string][]byte) {
	t.Helper()
	for p, b := range contents {
		if err := os.WriteFile(p, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStaleManifestInvalidatesTheSequence(t *testing.T) {
	s, _ := killedStore(t)
	s.manifest.Sequences[0] = Span{Oldest: 1, Newest: 1, Reached: Mark{1, 0}}
	s.expectVoid("the record is older than the files")
}

func TestRenamedFileInvalidatesTheSequence(t *testing.T) {
	s, _ := killedStore(t)
	files := s.files()
	s.ok(os.Rename(files[0], files[0]+".x"))
	s.ok(os.Rename(files[1], files[0]))
	s.ok(os.Rename(files[0]+".x", files[1]))
	s.expectVoid("under another name")
}

// The records of one file are published under the header of another.
func TestRecordsAreValidOnlyInTheirOwnFile(t *testing.T) {
	s, _ := killedStore(t)
	files := s.files()
	one, err := os.ReadFile(files[0])
	s.ok(err)
	two, err := os.ReadFile(files[1])
	s.ok(err)
	length := binary.LittleEndian.Uint32(two[publishedAt:])
	swapped := append(one[:headerBytes:headerBytes], two[headerBytes:]...)
	binary.LittleEndian.PutUint64(swapped[publishedAt:], published(length, binary.LittleEndian.Uint32(one[headerSumAt:])))
	s.ok(os.WriteFile(files[0], swapped, 0o600))
	s.expectVoid("does not match its checksum")
}

func TestFilesOfAnEarlierBootAreRejected(t *testing.T) {
	s, _ := killedStore(t)
	earlier := s.manifest
	found, err := s.look()
	s.ok(err)
	kept := found.Persisted

	// A start that dies before the record is synced: the earlier files count.
	s.start()
	w, err := s.dir.Begin(0, []raftlog.Frame{imageOf(kept[peer(1)])})
	s.ok(err)
	w.Close()
	s.kill()
	s.expectWhole(kept)

	// One that goes on, and another that finds the record gone.
	s.start()
	s.begin(kept)
	s.kill()
	s.expectWhole(kept)
	s.manifest = Manifest{}
	found, err = s.look()
	s.ok(err)
	if len(found.Persisted)+len(found.Lost)+len(found.Void) > 0 {
		t.Fatalf("the record names nothing, and this was found: %+v", found)
	}
	s.manifest = earlier
	s.expectVoid("it is missing")
}

func TestABootThatWentBackwardsIsRefused(t *testing.T) {
	s, _ := killedStore(t)
	s.manifest.Boot = s.options.Boot + 5
	if _, err := s.look(); err == nil || !strings.Contains(err.Error(), "restored from a copy") {
		t.Fatalf("the record is of a later boot than this one: %v", err)
	}
}

func TestNewerFormatIsReportedAsNewer(t *testing.T) {
	s, _ := killedStore(t)
	page, err := os.ReadFile(s.files()[0])
	s.ok(err)
	binary.LittleEndian.PutUint32(page[formatAt:], format+1)
	binary.LittleEndian.PutUint32(page[headerSumAt:], crc32.Checksum(page[:headerSumAt], castagnoli))
	s.ok(os.WriteFile(s.files()[0], page, 0o600))
	if _, err := s.look(); !errors.Is(err, ErrNewerFormat) || !strings.Contains(err.Error(), "format 2") {
		t.Fatalf("files of format %d: %v", format+1, err)
	}
}
