package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// fileKind is a kind of file in a store's directories.
type fileKind struct {
	name string
	// pattern matches a file's path relative to the data directory. Files of the Raft log are matched as if they were
	// in raft/.
	pattern string
	harms   []harm
	when    timing
	// fits is an optional test of a file's content. If it is set, a file is of this kind only if it matches the
	// pattern and passes the test.
	fits func(t *diskTrial, content []byte) bool
	// provoke is set for a kind of file that a store normally does not have. It disturbs the cluster so that such a
	// file appears, for example by stalling a snapshot. After damaging the file, the test calls "resume" to end the
	// disturbance.
	provoke func(ctx context.Context, t *diskTrial) (resume func() error, _ error)
	// changesAtStart is true if the store rewrites files of this kind when it starts. To get an outdated copy of such
	// a file, the test copies the file and then restarts the store.
	changesAtStart bool
}

const raftLogKind = "raft-log"

// fileKinds lists every kind of file of a store. The run fails if a store has a file that matches none.
func fileKinds() []fileKind {
	damage := []harm{
		{name: "flip", do: onFile(flipBit)},
		{name: "truncate", do: onFile(truncateFile)},
		{name: "delete", do: onFile(deleteFile)},
		{name: "read-error", do: onFile(spoilSector), needsFUSE: true},
	}
	old := harm{name: "old-copy", prepare: copyFile, do: onFile(putFileBack)}
	unwritable := harm{name: "write-error", do: onFile(failWrites), when: whileRunning, needsFUSE: true, lasts: true}
	and := func(more ...harm) []harm { return slices.Concat(damage, more) }
	return []fileKind{
		{name: "table", pattern: `db/\d+\.sst`, harms: damage, fits: holdsColdData},
		{name: "local-table", pattern: `db/\d+\.sst`, harms: damage, fits: ofFamily("default")},
		{name: "engine-table", pattern: `db/\d+\.sst`, harms: damage, fits: ofFamily("engine")},
		{name: "wal", pattern: `db/\d+\.log`, harms: and(old, unwritable)},
		{name: "manifest", pattern: `db/MANIFEST-\d+`, harms: and(old), changesAtStart: true},
		{name: "current", pattern: `db/CURRENT`, harms: and(old), changesAtStart: true},
		{name: "sync-mark", pattern: `db\.synced`, harms: and(old, unwritable)},
		{name: raftLogKind, pattern: `raft/[\d-]+\.segment`, harms: and(old, unwritable)},
		{name: "spill", pattern: `spill/.*\.spill`, harms: damage, when: whileRunning, provoke: provokeSpill},
		{name: "staged", pattern: `db/staged/\d+/\d+\.sst`, harms: damage, when: whileRunning, provoke: provokeSnapshot},
		// A store reads the following files only when it starts, if at all.
		{name: "options", pattern: `db/OPTIONS-\d+`, harms: damage, when: whileStopped},
		{name: "identity", pattern: `db/IDENTITY`, harms: damage, when: whileStopped},
		{name: "info-log", pattern: `db/LOG(\.old\.\d+)?`, harms: damage[1:3], when: whileStopped},
		{name: "lock", pattern: `db/LOCK`, harms: damage[2:3]}, // deletion is the only way to damage this empty file
		{name: "store-id", pattern: `STORE`, harms: damage, when: whileStopped},
		{name: "summary", pattern: `SUMMARY`, harms: damage, when: whileStopped},
		{name: "journal", pattern: `db/archive/\d+\.log`, harms: damage, when: whileStopped},
		{name: "witnessed", pattern: `witnessed`, harms: garbageIn("witnessed")},
		{name: "place", pattern: `place`, harms: damage, when: whileStopped},
		{name: "filling", pattern: `FILLING`, harms: garbageIn("FILLING")},
		{name: "pd-records", pattern: `pd-records`, harms: and(old), when: whileStopped, changesAtStart: true},
		{name: "checksum", pattern: `db/CHECKSUM`, harms: and(old), when: whileStopped, changesAtStart: true},
		{name: "ballast", pattern: `db/BALLAST`, harms: garbageIn("db/BALLAST")},
		{name: "set-aside", pattern: `set-aside.*`, harms: garbageIn("set-aside.deleted/db/CURRENT")},
		{name: "damage-list", pattern: `db/DAMAGED`, harms: garbageIn("db/DAMAGED")},
		{name: "quarantine", pattern: `quarantine/.*|raft/unreadable-.*`, harms: garbageIn("quarantine/incomplete/CAUSE")},
		{name: "temporary", pattern: `.*\.(db)?tmp`, harms: garbageIn("db/000001.dbtmp")},
	}
}

func (k fileKind) matches(name string) bool {
	return regexp.MustCompile("^(" + k.pattern + ")$").MatchString(name)
}

func holdsColdData(t *diskTrial, table []byte) bool {
	return slices.ContainsFunc(t.load.cold, func(key string) bool {
		return owns(t.shard, key) && bytes.Contains(table, valueOf(key)[:32])
	})
}

// ofFamily returns a function that reports whether an SST file belongs to the given RocksDB column family.
//
// The family is stored in the file's property rocksdb.column.family.name. RocksDB's prefix compression shortens that
// property's key to "name". So the function searches for "name" followed by the family.
func ofFamily(family string) func(*diskTrial, []byte) bool {
	return func(_ *diskTrial, table []byte) bool { return bytes.Contains(table, []byte("name"+family)) }
}

// files returns the paths of a store's files, in lexical order.
func (p *process) files() (paths []string, err error) {
	for _, dir := range []string{p.dataDir, p.logDir} {
		err = errors.Join(err, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				paths = append(paths, path)
			}
			return unlessGone(err)
		}))
	}
	return paths, err
}

// unlessGone returns the error, or nil if it says that a file does not exist. A running store may remove files at any
// time.
func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (p *process) shortName(path string) string {
	if name, ok := strings.CutPrefix(path, p.logDir); ok {
		return "raft" + name
	}
	return strings.TrimPrefix(path, p.dataDir+"/")
}

func (p *process) checkFileKinds() error {
	paths, err := p.files()
	for _, path := range paths {
		name := p.shortName(path)
		if !slices.ContainsFunc(fileKinds(), func(k fileKind) bool { return k.matches(name) }) {
			return fmt.Errorf("%s has the file %s, which no fault covers: add its kind to fileKinds", p.name, name)
		}
	}
	return err
}

// chooseFile returns the file to damage: the store's largest file of the kind that this test case targets.
func (t *diskTrial) chooseFile() (chosen string, content []byte, _ error) {
	paths, err := t.victim.files()
	if err != nil {
		return "", nil, err
	}
	for _, path := range paths {
		if !t.file.matches(t.victim.shortName(path)) {
			continue
		}
		data, err := os.ReadFile(path)
		if err == nil && len(data) >= len(content) && (t.file.fits == nil || t.file.fits(t, data)) {
			chosen, content = path, data
		}
	}
	if chosen == "" {
		return "", nil, fmt.Errorf("%s has no file of the kind %s", t.victim.name, t.file.name)
	}
	return chosen, content, nil
}

// provokeSpill makes the store under test spill log entries to disk. It stops a second store, and writes until the
// entries that the second store has missed no longer fit in memory. The returned function restarts the second store.
func provokeSpill(ctx context.Context, t *diskTrial) (func() error, error) {
	away := t.bystander()
	away.shutDown(ctx)
	key := keyIn(t.shard, "filler/")
	return away.start, launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		if err := t.cluster.put(ctx, key, bytes.Repeat([]byte("x"), 512<<10)); err != nil {
			return err
		}
		_, content, err := t.chooseFile()
		if err == nil && len(content) == 0 {
			return errors.New("the spill is empty")
		}
		return err
	})
}

// provokeSnapshot makes the store under test receive a snapshot, and stalls the store so that the test can damage the
// received file.
//
// It blocks the store's call that opens the file for import. Blocking the file's sync would not work: the kernel
// locks a file during a sync, so the test could not change it.
func provokeSnapshot(ctx context.Context, t *diskTrial) (func() error, error) {
	d := t.victim.disk
	if err := d.SetTrouble(disk.Trouble{Calls: disk.Opens, Once: true, Files: t.victim.onDisk(t.victim.dataDir) + "/db/staged/*/*", Hang: true}); err != nil {
		return nil, err
	}
	remove := &pdpb.ChangeShardRequest{Shard: t.shard.Shard, Action: pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA, From: t.victim.storeID}
	err := launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		_, err := t.pd.Placement().ChangeShard(ctx, remove)
		return err
	})
	if err != nil {
		return nil, err
	}
	return func() error { return d.SetTrouble(disk.Trouble{}) }, launch.Await(ctx, healTakes, func(context.Context) error {
		if hits, err := d.Hits(); err != nil || hits > 0 {
			return err
		}
		return errors.New("no snapshot has arrived")
	})
}

// onDisk converts a path to one that is relative to the mount point of the process's test disk.
func (p *process) onDisk(path string) string { return strings.TrimPrefix(path, p.home+"/") }
