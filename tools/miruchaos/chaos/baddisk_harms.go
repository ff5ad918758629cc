package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// harm is a kind of disk fault that the test can inject into a file or a whole disk.
type harm struct {
	name string
	when timing
	// prepare, if set, runs before the fault is injected, while the store is still running.
	prepare   func(context.Context, *diskTrial) error
	do        func(*diskTrial) error
	needsFUSE bool
	// lasts says that the fault persists until the test ends it, as a full disk does. The store cannot repair itself
	// before then.
	lasts bool
}

// timing says whether a fault is injected while the store runs or while it is stopped. Zero means that both cases are
// tested.
type timing int

const (
	whileRunning timing = iota + 1
	whileStopped
)

func diskHarms() []harm {
	const all = disk.Reads | disk.Writes | disk.Syncs
	troubled := func(name string, when timing, trouble disk.Trouble) harm {
		return harm{name: name, when: when, needsFUSE: true, lasts: true, do: func(t *diskTrial) error {
			return errors.Join(t.victim.dropPageCache(), t.victim.disk.SetTrouble(trouble))
		}}
	}
	filled := func(name string, freeBytes int64) harm {
		return harm{name: name, needsFUSE: true, lasts: true, do: func(t *diskTrial) error { return t.victim.disk.Fill(freeBytes) }}
	}
	return []harm{
		troubled("hang", 0, disk.Trouble{Calls: all, Hang: true}),
		troubled("hang-syncs", whileRunning, disk.Trouble{Calls: disk.Syncs, Hang: true}),
		troubled("hang-reads", whileRunning, disk.Trouble{Calls: disk.Reads, Hang: true}),
		troubled("slow", whileRunning, disk.Trouble{Calls: all, Delay: 200 * time.Millisecond}),
		troubled("read-error", 0, disk.Trouble{Calls: disk.Reads, Fail: true}),
		troubled("write-error", 0, disk.Trouble{Calls: disk.Writes, Fail: true}),
		troubled("sync-error", 0, disk.Trouble{Calls: disk.Syncs, Fail: true}),
		filled("nearly-full", 1<<20),
		filled("full", 0),
		{name: "old-copy", when: whileStopped, prepare: copyAllFiles, do: putAllFilesBack},
		{name: "delete", when: whileStopped, do: deleteAllFiles},
	}
}

// dropPageCache makes the next reads reach the disk. It opens each file, because FUSE drops a file's cached pages
// when the file is opened.
func (p *process) dropPageCache() error {
	paths, err := p.files()
	for _, path := range paths {
		if f, err := os.Open(path); err == nil {
			f.Close()
		}
	}
	return err
}

// onFile returns a function that picks a file of the kind under test, and calls "do" to damage it at a random offset.
// The offset is that of a non-zero byte, because zeros are mostly padding.
func onFile(do func(t *diskTrial, path string, offset int64) error) func(*diskTrial) error {
	return func(t *diskTrial) error {
		path, content, err := t.chooseFile()
		if err != nil {
			return err
		}
		offset, candidates := 0, 0
		for i, b := range content {
			if b == 0 {
				continue
			}
			candidates++
			if t.random.IntN(candidates) == 0 {
				offset = i
			}
		}
		t.said += fmt.Sprintf(", %s (byte %d of %d)", t.victim.shortName(path), offset, len(content))
		return do(t, path, int64(offset))
	}
}

func flipBit(t *diskTrial, path string, offset int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], offset); err != nil {
		return err
	}
	b[0] ^= 1 << t.random.IntN(8)
	_, err = f.WriteAt(b[:], offset)
	return err
}

func truncateFile(_ *diskTrial, path string, offset int64) error { return os.Truncate(path, offset) }

func deleteFile(_ *diskTrial, path string, _ int64) error { return os.Remove(path) }

func spoilSector(t *diskTrial, path string, offset int64) error {
	return errors.Join(t.victim.disk.Spoil(t.victim.onDisk(path), offset), t.victim.dropPageCache())
}

func failWrites(t *diskTrial, path string, _ int64) error {
	return t.victim.disk.SetTrouble(disk.Trouble{Calls: disk.Writes | disk.Syncs, Files: t.victim.onDisk(path), Fail: true})
}

// garbageIn returns a disk fault that creates the named file with random content. Use it if there is no existing file
// to damage, because a small, healthy store has none of that kind.
func garbageIn(name string) []harm {
	return []harm{{name: "garbage", when: whileStopped, do: func(t *diskTrial) error {
		return createFile(filepath.Join(t.victim.dataDir, name), valueOf(fmt.Sprint(t.random.Uint64())))
	}}}
}

func createFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

// agingWrites is how many writes the test waits for after copying a store's files, so that the copy is clearly out of
// date. These writes take over 3 s, which is long enough for the store to sync and to report its progress.
const agingWrites = int(3 * time.Second / loadPause)

func copyFile(ctx context.Context, t *diskTrial) (err error) {
	if _, t.oldFile, err = t.chooseFile(); err != nil {
		return err
	}
	if t.file.changesAtStart {
		if err := t.supervisor.crash(); err != nil {
			return err
		}
		return t.cluster.awaitRecovery(ctx)
	}
	return t.cluster.expect(ctx, "writes have stopped", t.load.advanced(agingWrites))
}

func putFileBack(t *diskTrial, path string, _ int64) error { return createFile(path, t.oldFile) }

// copyAllFiles briefly pauses the store, and copies all its files into t.oldFiles. It then waits for more writes, so
// that the copy is outdated. The test later puts the copy back, to simulate the restore of an old disk image.
func copyAllFiles(ctx context.Context, t *diskTrial) error {
	if err := t.supervisor.signal(syscall.SIGSTOP); err != nil {
		return err
	}
	t.oldFiles = map[string][]byte{}
	paths, err := t.victim.files()
	for _, path := range paths {
		content, failure := os.ReadFile(path)
		t.oldFiles[path] = content
		err = errors.Join(err, failure)
	}
	if err := errors.Join(err, t.supervisor.signal(syscall.SIGCONT)); err != nil {
		return err
	}
	return t.cluster.expect(ctx, "writes have stopped", t.load.advanced(agingWrites))
}

func putAllFilesBack(t *diskTrial) error {
	err := deleteAllFiles(t)
	for path, content := range t.oldFiles {
		err = errors.Join(err, createFile(path, content))
	}
	// If the Raft log is in memory, delete it. This fault simulates restoring an old disk image, which would not
	// include such a log.
	if t.raftLog == "memory" {
		err = errors.Join(err, t.victim.loseLog())
	}
	return err
}

func deleteAllFiles(t *diskTrial) error {
	return errors.Join(os.RemoveAll(t.victim.dataDir), t.victim.loseLog())
}
