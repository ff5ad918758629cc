package rocks

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
)

// The engine keeps a list of damaged column families: those in which a read or a compaction has hit a corrupt table
// file. The other families stay usable (R47).
//
// A damaged family must not be compacted, because RocksDB stops all writes until a restart if a compaction reads
// corrupt data. Manual compactions of the family stop at once, and automatic ones at the next start. When its space
// is dropped, the family is removed instead of being reused.

// These patterns classify errors by their messages, because RocksDB's C API returns errors only as text.
var (
	// unreadable matches the errors for stored data that cannot be read. It leaves out failed writes and a lack of
	// descriptors, which say nothing about the stored data.
	unreadable = regexp.MustCompile(`Corruption|While pread|While reading|(While open[a-z ]* read|while stat).*(No such file|Input/output error)`)
	tableName  = regexp.MustCompile(`\d+\.sst`)
)

// Each column family that can hold shard data has a positive number. Two further families hold the store's and the
// engine's own metadata. Both have the number ownFamilies, so the list of damaged families treats them as one.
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
	// The loop below finds the column family that owns an unreadable table file, and records it as damaged. Skip the
	// loop for any other kind of error. Also skip it for a file that is still waiting to be ingested. That file may
	// have the same name as an unrelated table file, so the loop could blame the wrong family.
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
	// For a metadata column family, ignore an error that may be transient, because marking that family as damaged
	// makes the whole store unusable. The error counts as permanent if RocksDB reports corruption, or if reading the
	// file has failed again just above.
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

// checkOwnFamilies fails if a column family with the store's or the engine's metadata is known to be corrupt. It
// never fails if NoCompactions is set, because that option exists for rescuing data from a damaged store.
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

// CompactionsOff reports whether Config.NoCompactions has turned compactions off, as is done to rescue data from a
// corrupt database.
func (e *Engine) CompactionsOff() bool { return e.config.NoCompactions }
