package rocks

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
)

// A column family counts as damaged once a read or a compaction has hit a corrupt table file in it. The engine keeps
// a list of these families. The other families stay usable (R47).
//
// If a compaction reads corrupt data, RocksDB refuses all writes until a restart. So the engine stops manual
// compactions of a damaged family at once, and turns automatic ones off at the next start. A damaged family is never
// reused for another space.

// These patterns classify errors by their messages, because RocksDB's C API returns errors only as text.
var (
	// unreadable matches the errors for stored data that cannot be read. It leaves out failed writes and a lack of
	// descriptors, which say nothing about the stored data.
	unreadable = regexp.MustCompile(`Corruption|While pread|While reading|(While open[a-z ]* read|while stat).*(No such file|Input/output error)`)
	tableName  = regexp.MustCompile(`\d+\.sst`)
)

// ownFamilies is the ID that the two metadata column families share in the list of damaged families. One holds the
// store's metadata, and the other the engine's. Families for shard data have positive IDs.
const ownFamilies = 0

// readFault turns RocksDB's error from a read into an error of the engine. If stored data is corrupt or unreadable,
// it also records the column family as damaged.
func (f *family) readFault(doing string, cause error) error {
	if !unreadable.MatchString(cause.Error()) {
		return faultOf(doing, cause)
	}
	f.engine.noteDamage(f.number, cause)
	if f.number == ownFamilies {
		return unusable(f.engine.config.Dir, cause)
	}
	return fmt.Errorf("%w: %s: %w", engine.ErrDamaged, doing, cause)
}

// writeFault classifies the error of a write. The error may come from an earlier compaction, because RocksDB reports
// a failed compaction by failing the next write.
func (e *Engine) writeFault(doing string, cause error) error {
	// Return early unless the error names an unreadable table file of the database. A file that awaits import (in
	// e.staged) does not count. It may share its name with one of the database's files, so the loop below could blame
	// the wrong column family.
	if !unreadable.MatchString(cause.Error()) || contains(cause, e.staged()) {
		return faultOf(doing, cause)
	}
	table := tableName.FindString(cause.Error())
	for _, file := range e.db.GetLiveFilesMetaData() {
		if filepath.Base(file.Name) == table {
			number, _ := parseFamilyName(file.ColumnFamilyName)
			e.noteDamage(number, cause)
			return fmt.Errorf("rocks: %s: a compaction has met a damaged file: %w; start the store again, and its data is rebuilt from the other stores", doing, cause)
		}
	}
	return faultOf(doing, cause)
}

func (e *Engine) noteDamage(number uint32, cause error) {
	if _, known := e.damaged.of(number); known {
		return
	}
	found := damage{Table: tableName.FindString(cause.Error()), Cause: cause.Error()}
	var readErr error
	found.Checksum, readErr = e.damaged.checksum(found.Table)
	// Marking a metadata column family as damaged makes the whole store unusable, so do that only for a lasting
	// error. An error counts as lasting if RocksDB reports corruption, or if a second read of the file has failed too
	// (readErr).
	lasts := found.Table != "" && (readErr != nil || contains(cause, "Corruption"))
	if number == ownFamilies && !lasts {
		return
	}
	if err := e.damaged.add(number, found); err != nil {
		e.config.Log.Error("cannot record a damaged table file for the next start; check the disk", "file", found.Table, "cause", err)
	}
	if err := e.checkOwnFamilies(); err != nil {
		e.broken.CompareAndSwap(nil, &err)
	}
}

// checkOwnFamilies fails if a column family with the store's or the engine's metadata is known to be corrupt.
// Config.NoCompactions turns this check off, because that option is used to rescue data from a corrupt store.
func (e *Engine) checkOwnFamilies() error {
	found, known := e.damaged.of(ownFamilies)
	if !known || e.config.NoCompactions {
		return nil
	}
	return unusable(e.config.Dir, fmt.Errorf("the store's own records are damaged: %s", found.Cause))
}

func (f *family) isDamaged() bool {
	_, known := f.engine.damaged.of(f.number)
	return known
}

// mayCompact reports whether the engine may compact the column family to clean it up. It may not if compactions are
// turned off, or if the family has a corrupt file.
func (f *family) mayCompact() bool { return !f.engine.config.NoCompactions && !f.isDamaged() }

// removeDamaged removes one damaged family whose space was dropped.
func (e *Engine) removeDamaged() error {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	return e.removeFirst((*family).isDamaged)
}

// DamagedSpaces returns the replicas' spaces in which unreadable data has been found. Each comes with an error that
// wraps engine.ErrDamaged. The call never waits for the disk.
func (e *Engine) DamagedSpaces() map[engine.Space]error {
	spaces := map[engine.Space]error{}
	for space, found := range e.damageBySpace() {
		if space != engine.Local {
			spaces[space] = fmt.Errorf("%w: %s", engine.ErrDamaged, found.Cause)
		}
	}
	return spaces
}

// DamagedFiles returns the path of one damaged file for each damaged space. If RocksDB named no file, the path is
// that of the database directory.
func (e *Engine) DamagedFiles() (paths []string) {
	for _, found := range e.damageBySpace() {
		paths = append(paths, filepath.Join(e.config.Dir, found.Table))
	}
	slices.Sort(paths)
	return paths
}

func (e *Engine) damageBySpace() map[engine.Space]damage {
	if len(e.damaged.all()) == 0 {
		return nil
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	all := map[engine.Space]damage{}
	for space, f := range e.spaces {
		if found, known := e.damaged.of(f.number); known {
			all[space] = found
		}
	}
	return all
}

// CompactionsOff reports whether Config.NoCompactions has turned compactions off.
func (e *Engine) CompactionsOff() bool { return e.config.NoCompactions }
