package rocks

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/linxGnu/grocksdb"
)

// purgeRangeDeletions compacts the column family until it holds no range deletion. The engine's iterators ignore
// range deletions, and would otherwise return the deleted keys.
//
// Only older releases leave range deletions behind, when they reuse a half-emptied family. The previous boot may have
// run such a release, so this function runs at every start. It need not check the memtables, because RocksDB flushes
// them when it opens.
func (f *family) purgeRangeDeletions() error {
	c := &f.engine.config
	for attempt := 0; ; attempt++ {
		n, err := f.rangeDeletions()
		if err != nil {
			return f.explainMissingProperties(err)
		}
		if n == 0 {
			return nil
		}
		if f.isDamaged() {
			return unusable(c.Dir, fmt.Errorf("column family %s needs a compaction and has a damaged file", name(f.number)))
		}
		if attempt == purgeAttempts {
			return fmt.Errorf("rocks: the compaction of column family %s failed, and %s/LOG names the cause: "+
				"make room if the disk is full, or replace the store if a file is damaged", name(f.number), c.Dir)
		}
		c.Log.Info("compacting a column family to remove its range deletions", "family", name(f.number), "bytes", f.heldBytes())
		f.compact(grocksdb.Range{}, grocksdb.KForce)
	}
}

// rangeDeletions counts the range deletions in the family's table files. It reads no data block.
func (f *family) rangeDeletions() (int, error) {
	properties := f.engine.db.GetPropertyCF("rocksdb.aggregated-table-properties", f.handle)
	_, rest, _ := strings.Cut(properties, "# range deletions=")
	digits, _, _ := strings.Cut(rest, ";")
	n, err := strconv.Atoi(digits)
	if err != nil {
		return 0, fmt.Errorf("a table file of column family %s has no readable properties", name(f.number))
	}
	return n, nil
}

// explainMissingProperties finds out why RocksDB has returned no table properties for the column family. To do so, it
// reads the table files. The result is nil if a file is corrupt, because the store can run without this family. Any
// other cause, such as a denied permission, gives an error that stops the store from starting.
func (f *family) explainMissingProperties(missing error) error {
	var cause error
	if !f.isDamaged() {
		cause = f.CheckFiles(nil, nil)
	}
	switch {
	case f.isDamaged():
		return nil
	case cause != nil:
		return fmt.Errorf("%w: make the file readable, and start the store again", cause)
	}
	return fmt.Errorf("rocks: %w, but its files are intact: start the store again", missing)
}
