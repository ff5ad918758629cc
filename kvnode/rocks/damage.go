package rocks

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
)

// Damage in a table file costs only the file's column family (R47). But a compaction that hits the damage stops all
// writes of RocksDB until a restart. The engine therefore lists each family in which a read or a compaction has
// failed. A listed family gets no manual compactions, and is opened without automatic compactions from then on. Such
// a family is never reused, but is removed once its space is dropped.

// RocksDB's C API returns errors only as text.
var (
	// unreadable matches the errors for stored data that cannot be read. It leaves out failed writes and a lack of
	// descriptors, which say nothing about the stored data.
	unreadable = regexp.MustCompile(`Corruption|While pread|While reading|(While open[a-z ]* read|while stat).*(No such file|Input/output error)`)
	tableName  = regexp.MustCompile(`\d+\.sst`)
)

// ownFamilies is the number that stands, in the list of damaged families, for the two families with the records
// of the store and of the engine.
const ownFamilies = 0

// readFault classifies the error of a read. If the error means damage, it adds the column family to the list of
// damaged families.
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

// writeFault classifies the error of a write. RocksDB also reports a failed compaction in this way, at the next
// write.
func (e *Engine) writeFault(doing string, cause error) error {
	// Do not treat an error in an import's staged tables as damage. Staged tables are numbered from 1, so a staged
	// table can have the same name as a live table.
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
	// Damage to the store's own records makes the whole store unusable, so an I/O error counts as damage only if it
	// persists.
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

// checkOwnFamilies fails if the records of the store or the engine are damaged. It passes with NoCompactions, which
// lets a damaged store run while its data is saved.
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

// mayCompact reports whether optional compactions may run in the family.
func (f *family) mayCompact() bool { return !f.engine.config.NoCompactions && !f.isDamaged() }

// removeDamaged removes one damaged family whose space was dropped.
func (e *Engine) removeDamaged() error {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	return e.removeFirst((*family).isDamaged)
}

// DamagedSpaces returns the spaces of replicas that are known to be damaged, each with an error
// that wraps engine.ErrDamaged. It never waits for the disk.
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

// CompactionsOff reports whether the engine was opened with NoCompactions.
func (e *Engine) CompactionsOff() bool { return e.config.NoCompactions }
