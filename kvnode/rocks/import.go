package rocks

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// stagedName is the directory, within the store's, of tables that no family
// has taken in. It lies on the same file system, so taking one in moves it.
const stagedName = "staged"

// importedTableBytes is where an import begins a new table file.
const importedTableBytes = 32 << 20

// importer writes sorted tables beside the store. A family takes them in whole
// or not at all.
type importer struct {
	engine *Engine
	dir    string
	env    *grocksdb.EnvOptions
	table  *grocksdb.SSTFileWriter // nil between tables
	tables []string
	keys   keySample
	last   []byte
	added  bool
	done   bool
}

// Import begins a space that is made whole.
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

// sweep removes what imports of earlier runs left behind.
func (e *Engine) sweep() error {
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
	if err := i.table.Put(key, value); err != nil {
		return faultOf("stage an import", err)
	}
	if i.engine.config.isData(key) {
		i.keys.add(keyHash(key))
	}
	if i.table.FileSize() >= importedTableBytes {
		return i.end()
	}
	return nil
}

// begin opens the next table.
func (i *importer) begin() error {
	name := filepath.Join(i.dir, fmt.Sprintf("%06d.sst", len(i.tables)+1))
	i.table = grocksdb.NewSSTFileWriter(i.env, i.engine.options.db)
	if err := i.table.Open(name); err != nil {
		return faultOf("stage an import", err)
	}
	i.tables = append(i.tables, name)
	return nil
}

// end completes and syncs the table.
func (i *importer) end() error {
	err := i.table.Finish()
	i.table.Destroy()
	i.table = nil
	if err != nil {
		return faultOf("stage an import", err)
	}
	return nil
}

// Finish gives a family all tables at once: RocksDB syncs them and their
// directory, then its manifest. A crash before leaves an empty family that
// nobody names.
func (i *importer) Finish() (engine.Space, error) {
	invariant.True(!i.done, "rocks: an importer finished after its end")
	defer i.Abort()
	if i.table != nil {
		if err := i.end(); err != nil {
			return 0, err
		}
	}
	s, err := i.engine.createSpace(math.MaxInt)
	if err != nil || len(i.tables) == 0 {
		return s, err
	}
	if err := i.engine.ingest(s, i.tables, i.keys); err != nil {
		return 0, errors.Join(err, i.engine.DropSpace(s))
	}
	return s, nil
}

func (e *Engine) ingest(s engine.Space, tables []string, keys keySample) error {
	f, err := e.pin(s)
	if err != nil {
		return err
	}
	defer f.Release()
	o := grocksdb.NewDefaultIngestExternalFileOptions()
	defer o.Destroy()
	o.SetMoveFiles(true)
	if err := e.db.IngestExternalFileCF(f.handle, tables, o); err != nil {
		return faultOf("take in an import", err)
	}
	f.keys.reset(keys, nil)
	return nil
}

// Abort removes what is left of the staged tables. What it cannot remove the
// next start does.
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
