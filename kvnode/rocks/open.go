package rocks

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/shard/engine"
)

const (
	localName  = "default"
	ownName    = "engine"
	namePrefix = "s-"
)

// The engine keeps its metadata under these keys, in a separate column family. formatKey holds the format version.
//
// Formats 1 and 2 differ in the record that assigns a column family to a space. In format 2, its value is the space's
// number. In format 1, its value is empty, and the space has the family's number.
const (
	formatKey = "format"
	format    = 2
	serialKey = "serial" // the number of the newest space
	// takenPrefix, followed by a column family's name, is the key of the record that says which space the family
	// holds.
	takenPrefix = "taken/"
)

// Open opens the database in c.Dir, or creates one if there is none. Its errors name the directory, the cause and the
// remedy.
func Open(c Config) (*Engine, error) {
	e, err := openWithoutLoops(c)
	if err != nil {
		return nil, err
	}
	e.startUpkeep()
	if e.regressed == nil {
		e.loop.Go(e.gcLoop)
	} // gcLoop erases dropped spaces. After a loss of synced data it stays off, because the records of drops may be wrong.
	return e, nil
}

func openWithoutLoops(c Config) (*Engine, error) {
	if err := c.Check(); err != nil {
		return nil, fmt.Errorf("rocks: %w", err)
	}
	if err := durable.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, openError(c.Dir, err)
	}
	// Apply the defaults only now that the directory exists, because they depend on the size of its disk.
	c = c.withDefaults()
	if err := checkRoom(&c); err != nil {
		return nil, err
	}
	if err := checkManifest(c.Dir); err != nil {
		return nil, err
	}
	names, err := listFamilies(c.Dir)
	if err != nil {
		return nil, err
	}
	gap, err := trimLogs(c.Dir, c.Quarantine)
	if err != nil {
		return nil, err
	}
	e := &Engine{
		config: c, options: newOptions(c), spaces: map[engine.Space]*family{},
		closing: make(chan struct{}), hot: newHot(c.HotBytes), gap: gap, damaged: loadDamageList(c.Dir, names),
	}
	e.journalIndex.dir = c.Dir
	e.archive.inherit(&e.config)
	if err := e.open(names); err != nil {
		e.options.destroy()
		return nil, err
	}
	if err := e.start(); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// listFamilies returns the names of the database's column families. The first two are always the families for
// engine.Local and for the engine's metadata, even if these do not exist yet.
func listFamilies(dir string) ([]string, error) {
	names := []string{localName, ownName}
	if _, err := os.Stat(filepath.Join(dir, "CURRENT")); errors.Is(err, os.ErrNotExist) {
		return names, checkEmptyDir(dir)
	}
	o := grocksdb.NewDefaultOptions()
	defer o.Destroy()
	found, err := grocksdb.ListColumnFamilies(o, dir)
	if err != nil {
		return nil, openError(dir, err)
	}
	for _, name := range found {
		if slices.Contains(names, name) {
			continue
		}
		if _, ok := parseFamilyName(name); !ok {
			return nil, fmt.Errorf("%w: %s holds a column family %q, unknown to format %d: run the version that wrote it", ErrNewerFormat, dir, name, format)
		}
		names = append(names, name)
	}
	if len(names) > 2 && !slices.Contains(found, ownName) {
		return nil, unusable(dir, errors.New("the engine's own column family is missing"))
	}
	return names, nil
}

// checkEmptyDir is called for a directory without RocksDB's CURRENT file, and fails if the directory has other
// database files. RocksDB would otherwise create a new database over those files.
func checkEmptyDir(dir string) error {
	for _, remains := range []string{"*.sst", "*.log"} {
		found, err := filepath.Glob(filepath.Join(dir, remains))
		if err != nil {
			return err
		}
		if len(found) > 0 {
			return unusable(dir, fmt.Errorf("there is %s, but no CURRENT file", filepath.Base(found[0])))
		}
	}
	return nil
}

// open opens the database and its column families. At first it lists all families as unused (e.spares), except the
// two for metadata. Engine.start later finds out which of them hold a space.
func (e *Engine) open(names []string) error {
	if err := e.checkOwnFamilies(); err != nil {
		return err
	}
	opts := slices.Repeat([]*grocksdb.Options{e.options.db}, len(names))
	uncompacted := e.options.db.Clone()
	defer uncompacted.Destroy()
	uncompacted.SetDisableAutoCompactions(true)
	for number := range e.damaged.all() {
		if i := slices.Index(names, name(number)); i >= 0 {
			opts[i] = uncompacted
		}
	}
	db, handles, err := grocksdb.OpenDbColumnFamilies(e.options.db, e.config.Dir, names, opts)
	if err != nil {
		return openError(e.config.Dir, err)
	}
	e.db = db
	// Call prune because it syncs the archive directory. RocksDB has just moved the old write-ahead logs there
	// without a sync.
	e.archive.prune(time.Now())
	e.spaces[engine.Local] = newFamily(e, 0, handles[0])
	e.own = newFamily(e, 0, handles[1])
	for i, name := range names[2:] {
		number, _ := parseFamilyName(name)
		e.spares = append(e.spares, newFamily(e, number, handles[i+2]))
		e.serial = max(e.serial, number)
	}
	slices.SortFunc(e.spares, func(a, b *family) int { return cmp.Compare(a.number, b.number) })
	return nil
}

// start checks and loads the engine's metadata. It then creates empty column families in advance, so that they are
// ready for new spaces.
func (e *Engine) start() error {
	if err := e.checkSyncMark(); err != nil {
		return err
	}
	if err := e.removeStaged(); err != nil {
		return err
	}
	if err := e.checkFormat(); err != nil {
		return err
	}
	if err := e.classifyFamilies(); err != nil {
		return err
	}
	e.beginKeyScans()
	_, err := e.refill()
	e.recordManifest()
	return err
}

func (e *Engine) checkFormat() error {
	value, ok, err := e.own.Get([]byte(formatKey))
	if err != nil {
		return err
	}
	if !ok && len(e.spares) > 0 {
		return unusable(e.config.Dir, errors.New("the engine's own records are missing"))
	}
	if !ok {
		return e.writeFormat()
	}
	written, err := strconv.Atoi(string(value))
	if err != nil {
		return unusable(e.config.Dir, fmt.Errorf("format %q", value))
	}
	if written > format {
		return fmt.Errorf("%w: %s has format %d, this version knows %d: run the version that wrote it", ErrNewerFormat, e.config.Dir, written, format)
	}
	if written < format {
		return e.writeFormat()
	}
	return nil
}

// writeFormat records the format version, and flushes the record to a table file so that no crash can lose it. The
// engine calls writeFormat before it creates any column family for a space. A database that has such a family but no
// format record must therefore be corrupt.
func (e *Engine) writeFormat() error {
	if err := e.db.PutCF(e.options.sync, e.own.handle, []byte(formatKey), strconv.AppendInt(nil, format, 10)); err != nil {
		return e.fail("write the format", err)
	}
	if err := e.flushOwnRecords(); err != nil {
		return e.fail("flush the format", err)
	}
	return nil
}

// flushOwnRecords flushes the column family that holds the engine's metadata.
func (e *Engine) flushOwnRecords() error {
	o := grocksdb.NewDefaultFlushOptions()
	defer o.Destroy()
	return e.db.FlushCF(e.own.handle, o)
}

// classifyFamilies sorts the column families into three groups: those that hold a space, those whose space was
// dropped, and unused spares. It also deletes the engine's records about families that no longer exist.
func (e *Engine) classifyFamilies() error {
	marks, err := e.marks()
	if err != nil {
		return err
	}
	var spares []*family
	for _, f := range e.spares {
		mark, marked := marks[f.number]
		delete(marks, f.number)
		// Compact away the family's range deletions. The engine's iterators ignore them, and would return deleted
		// keys. The condition skips the families of dropped spaces, which are never read and may be corrupt.
		if !marked || mark.taken {
			if err := f.purgeRangeDeletions(); err != nil {
				return err
			}
		}
		if !marked {
			// No record assigns this family to a space, so it should be empty. If it has keys, a faulty disk may have
			// lost the record in a crash. In that case, assume that the family holds a space.
			if mark.taken, err = f.holdsKeys(); err != nil && !f.isDamaged() {
				return err
			}
			mark.taken = mark.taken || f.isDamaged()
			mark.space = engine.Space(f.number)
		}
		switch {
		case mark.taken:
			f.space = mark.space
			e.spaces[f.space] = f
		// Queue the family to be emptied for reuse if its space was dropped, or if it is unused but still holds
		// tombstones. Releases up to 0.2 leave such tombstones behind.
		case marked || !f.blank():
			f.dropped.Store(true)
			e.pendingDrop = append(e.pendingDrop, f)
		default:
			spares = append(spares, f)
		}
	}
	e.spares = spares
	for number := range marks {
		if err := e.unmark(number); err != nil {
			return err
		}
	}
	return nil
}

// familyMark is the stored state of a column family. Either the family holds a space, or its space was dropped and
// the family is waiting to be emptied for reuse.
type familyMark struct {
	taken bool // true if the family holds a space, false if the space was dropped
	space engine.Space
}

// marks reads the records that say which space each column family holds, and returns them by family number. It also
// raises e.serial to the highest space number used so far.
func (e *Engine) marks() (map[uint32]familyMark, error) {
	it, err := e.own.Iterate([]byte(takenPrefix), []byte(takenPrefix+"\xff"))
	if err != nil {
		return nil, err
	}
	defer it.Close()
	marks := map[uint32]familyMark{}
	for ok := it.First(); ok; ok = it.Next() {
		number, ok := parseFamilyName(strings.TrimPrefix(string(it.Key()), takenPrefix))
		mark, err := readMark(number, string(it.Value()))
		if !ok || err != nil {
			return nil, unusable(e.config.Dir, fmt.Errorf("record %q: %q", it.Key(), it.Value()))
		}
		marks[number] = mark
		e.serial = max(e.serial, uint32(mark.space))
	}
	if err := it.Err(); err != nil {
		return nil, err
	}
	value, ok, err := e.own.Get([]byte(serialKey))
	if err != nil || !ok {
		return marks, err
	}
	newest, err := strconv.ParseUint(string(value), 10, 32)
	if err != nil {
		return nil, unusable(e.config.Dir, fmt.Errorf("serial %q", value))
	}
	e.serial = max(e.serial, uint32(newest))
	return marks, nil
}

func readMark(number uint32, value string) (familyMark, error) {
	switch value {
	case "":
		return familyMark{true, engine.Space(number)}, nil
	case droppedMark:
		return familyMark{}, nil
	}
	space, err := strconv.ParseUint(value, 10, 32)
	return familyMark{true, engine.Space(space)}, err
}

func name(number uint32) string { return namePrefix + strconv.FormatUint(uint64(number), 10) }

func markOf(number uint32) []byte { return []byte(takenPrefix + name(number)) }

// parseFamilyName returns the number in a column family's name. It returns false unless the name is namePrefix
// followed by a positive number.
func parseFamilyName(name string) (uint32, bool) {
	digits, ok := strings.CutPrefix(name, namePrefix)
	n, err := strconv.ParseUint(digits, 10, 32)
	return uint32(n), ok && err == nil && n > 0
}
