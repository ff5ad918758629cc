package rocks

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// stagedName is the subdirectory for table files that await ingestion. It is on the database's
// file system, so ingestion moves them without copying.
const stagedName = "staged"

// importer fills a new space in bulk. It writes sorted keys to table files, which RocksDB then adds to a column
// family atomically.
type importer struct {
	engine *Engine
	dir    string
	env    *grocksdb.EnvOptions
	table  *grocksdb.SSTFileWriter // the table file that is being written; nil between two files
	native unsafe.Pointer          // the C object behind it
	tables []string
	keys   keyCount
	last   []byte
	added  bool
	done   bool
}

// Import starts to build a new space from sorted keys.
func (e *Engine) Import() (engine.Importer, error) {
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return nil, err
	}
	dir := filepath.Join(e.staged(), strconv.FormatUint(e.imports.Add(1), 10))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("rocks: stage an import: %w", err)
	}
	return &importer{engine: e, dir: dir, env: grocksdb.NewDefaultEnvOptions()}, nil
}

func (e *Engine) staged() string { return filepath.Join(e.config.Dir, stagedName) }

// removeStaged runs at startup, and deletes any table files that Import has written but not added to the database.
func (e *Engine) removeStaged() error {
	if err := os.RemoveAll(e.staged()); err != nil {
		return fmt.Errorf("rocks: remove what former imports left: %w", err)
	}
	return nil
}

func (i *importer) Add(key, value []byte) error {
	invariant.True(!i.done, "rocks: an importer used after its end")
	if i.added && string(key) <= string(i.last) {
		return fmt.Errorf("%w: %q after %q", engine.ErrNotSorted, key, i.last)
	}
	i.last, i.added = append(i.last[:0], key...), true
	if i.table == nil {
		if err := i.begin(); err != nil {
			return err
		}
	}
	fileBytes, err := putInTable(i.native, key, value)
	if err != nil {
		return faultOf("stage an import", err)
	}
	hash := keyHash(key)
	if i.engine.config.isData(key) {
		i.keys.sample.add(hash)
	}
	if c := i.keys.sizes.draw(key, hash, recordBytes(key, value)); c.weight > 0 {
		i.keys.sizes.apply(&c)
	}
	if fileBytes >= i.engine.config.tableBytes {
		return i.end()
	}
	return nil
}

func (i *importer) begin() error {
	if err := i.engine.needCapacity(i.engine.config.reserve.Floor() + i.engine.config.tableBytes); err != nil {
		return err
	}
	name := filepath.Join(i.dir, fmt.Sprintf("%06d.sst", len(i.tables)+1))
	i.table = grocksdb.NewSSTFileWriter(i.env, i.engine.options.db)
	i.native = *wrapped(i.table)
	if err := i.table.Open(name); err != nil {
		return faultOf("stage an import", err)
	}
	i.tables = append(i.tables, name)
	return nil
}

// end completes and syncs the current table file.
func (i *importer) end() error {
	err := i.table.Finish()
	i.table.Destroy()
	i.table = nil
	if err != nil {
		return faultOf("stage an import", err)
	}
	return nil
}

// Finish ingests all table files into a new space atomically. RocksDB syncs the files and their directory, and then
// its MANIFEST. A crash before the MANIFEST is synced leaves at most an empty space.
func (i *importer) Finish() (engine.Space, error) {
	invariant.True(!i.done, "rocks: an importer finished after its end")
	defer i.Abort()
	if i.table != nil {
		if err := i.end(); err != nil {
			return 0, err
		}
	}
	// Sync the record that creates the space. The table files below become durable without going through the
	// write-ahead log. Without the sync, a crash could keep the tables but lose the record.
	s, err := i.engine.createSpace(math.MaxInt, i.engine.options.sync)
	if err != nil || len(i.tables) == 0 {
		return s, err
	}
	if err := i.engine.ingest(s, i.tables, &i.keys); err != nil {
		return 0, errors.Join(err, i.engine.DropSpace(s))
	}
	return s, nil
}

func (e *Engine) ingest(s engine.Space, tables []string, keys *keyCount) error {
	f, err := e.pin(s)
	if err != nil {
		return err
	}
	defer f.Release()
	o := grocksdb.NewDefaultIngestExternalFileOptions()
	defer o.Destroy()
	o.SetMoveFiles(true)
	// Do not let the ingestion use up a RocksDB sequence number. That number would be missing from the write-ahead
	// log, which would look like a lost commit at the next start (R39a). Tables that go into an empty column family
	// need no sequence number.
	o.SetAllowGlobalSeqNo(false)
	// Turn snapshot consistency off, because it could make the ingestion use up a sequence number. Turning it off is
	// safe, because no RocksDB snapshot reads a new space.
	o.SetSnapshotConsistency(false)
	f.kept.beginCommit()
	defer f.kept.endCommit()
	if err := e.db.IngestExternalFileCF(f.handle, tables, o); err != nil {
		return e.writeFault("ingest an import", err)
	}
	e.recordManifest()
	f.keys.adopt(keys, f.property("rocksdb.live-sst-files-size"))
	return nil
}

// Abort deletes the table files that the import has written so far. If that fails, they are deleted at the next
// start.
func (i *importer) Abort() {
	if i.done {
		return
	}
	i.done = true
	if i.table != nil {
		i.table.Destroy()
		i.table = nil
	}
	i.env.Destroy()
	_ = os.RemoveAll(i.dir)
}
