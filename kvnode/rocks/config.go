package rocks

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/kvnode/quarantine"
)

// Config sets the database's directory and its resource limits. Zero fields take the defaults.
type Config struct {
	// Dir is the directory of the database. It is created if it does not exist.
	Dir string
	// Log receives messages about the engine's background work. By default nothing is logged.
	Log *slog.Logger
	// Quarantine receives copies of the write-ahead logs that Open truncates. By default no copies are kept.
	Quarantine *quarantine.Dir
	// Capacity limits the disk space of the store that the database belongs to. By default it has the whole file system.
	Capacity *diskspace.Capacity
	// NoCompactions turns compactions off, so that a store with a corrupt table file can keep running while an
	// administrator rescues its data.
	NoCompactions bool
	// DataLower and DataUpper define which keys hold user data (data keys): DataLower <= key < DataUpper. The range
	// applies to every space except engine.Local. The engine counts these keys and keeps scans of them fast. The
	// default is all keys below 0xff.
	DataLower, DataUpper []byte

	// BlockCacheBytes is the size of the block cache that all column families share, index and filter blocks
	// included. Zero means 256 MiB. The daemon derives this field, HotBytes and DBWriteBufferBytes from --memory
	// (internal/process/memory/plans.go).
	BlockCacheBytes uint64
	// HotBytes is the size of the read cache; zero means 64 MiB.
	HotBytes uint64
	// DBWriteBufferBytes bounds the memtables of all column families together. RocksDB flushes when they reach this
	// size. Zero means 128 MiB.
	DBWriteBufferBytes uint64
	// FamilyWriteBufferBytes is the maximum size of one memtable. By default, this field and MaxTotalWALBytes are
	// derived from DBWriteBufferBytes and the size of the disk (Config.withShape).
	FamilyWriteBufferBytes uint64
	// MaxTotalWALBytes bounds the write-ahead log, which a restart after a crash must replay. When the log reaches
	// this size, RocksDB flushes the column families that still need the log's oldest part.
	MaxTotalWALBytes uint64

	// MaxFamilies is the maximum number of spaces, not counting engine.Local. Default 256. Each space is a column
	// family and costs about 80 KiB. Creating a family blocks writes for a time that grows with the number of
	// families.
	MaxFamilies int
	// SpareFamilies is how many empty column families are kept ready for new spaces. Default 64. The engine refills
	// this pool with one call to RocksDB.
	SpareFamilies int

	// MaxOpenFiles bounds the table files held open. The default is half of the process's limit, and -1 means no
	// bound.
	MaxOpenFiles int
	// BackgroundJobs is how many flushes and compactions RocksDB runs at once. One of these slots is for flushes, and
	// the rest are for compactions. The default is the number of usable cores, but at least 2 and at most 7.
	BackgroundJobs int

	// nearQuota is set by checkRoom if a quota leaves little room.
	nearQuota bool

	// Only tests set the fields below.
	tableBytes uint64 // the size at which a compaction or an import begins a new table file
	reserve    diskspace.Reserve
	measure    func(dir string) (diskspace.Space, error)
	allocate   func(dir string, bytes uint64) error
	flushWait  time.Duration // replaces maxFlushWait
	emptying   func()        // is called before the compaction that empties the family of a dropped space
}

// maxBackgroundJobs is the largest number of background jobs with which RocksDB runs only one flush at a time.
// RocksDB gives a quarter of its jobs, rounded down, to flushes. Concurrent flushes are unsafe before RocksDB 8.7,
// where a failed flush can delete the output of another.
const maxBackgroundJobs = 7

func (c Config) withDefaults() Config {
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.DataUpper == nil {
		c.DataUpper = []byte{0xff}
	}
	c.BlockCacheBytes = cmp.Or(c.BlockCacheBytes, 256<<20)
	c.HotBytes = cmp.Or(c.HotBytes, 64<<20)
	c.DBWriteBufferBytes = cmp.Or(c.DBWriteBufferBytes, 128<<20)
	c.MaxFamilies = cmp.Or(c.MaxFamilies, 256)
	c.SpareFamilies = cmp.Or(c.SpareFamilies, 64)
	c.MaxOpenFiles = cmp.Or(c.MaxOpenFiles, openFilesWithin(fileLimit()))
	c.BackgroundJobs = cmp.Or(c.BackgroundJobs, min(max(runtime.GOMAXPROCS(0), 2), maxBackgroundJobs))
	c.flushWait = cmp.Or(c.flushWait, maxFlushWait)
	if c.emptying == nil {
		c.emptying = func() {}
	}
	if c.measure == nil {
		c.measure = diskspace.Of
	}
	if c.allocate == nil {
		c.allocate = allocateBriefly
	}
	disk, _ := c.ownSpace() // checkRoom measures again later, and reports any error
	return c.withShape(disk)
}

func (c *Config) isData(key []byte) bool {
	return string(key) < string(c.DataUpper) && string(key) >= string(c.DataLower)
}

func (c *Config) dataRange() grocksdb.Range {
	return grocksdb.Range{Start: c.DataLower, Limit: c.DataUpper}
}

// Check returns the errors that Open would find in the settings.
func (c Config) Check() error { return c.withDefaults().validate() }

func (c Config) validate() error {
	var errs []error
	demand := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	demand(c.Dir != "", "no directory for the store")
	demand(c.BlockCacheBytes >= 1<<20, "--block-cache-bytes is %d: give at least 1 MiB", c.BlockCacheBytes)
	demand(c.HotBytes >= 32<<20, "--hot-bytes is %d: give at least 32 MiB", c.HotBytes)
	demand(c.FamilyWriteBufferBytes >= 64<<10, "family write buffer of %d bytes: at least 64 KiB", c.FamilyWriteBufferBytes)
	demand(c.DBWriteBufferBytes >= c.FamilyWriteBufferBytes,
		"write buffers of %d bytes in all hold none of %d bytes: raise --memtable-bytes",
		c.DBWriteBufferBytes, c.FamilyWriteBufferBytes)
	demand(c.MaxTotalWALBytes >= 1<<20, "write-ahead log of %d bytes: at least 1 MiB", c.MaxTotalWALBytes)
	demand(1 <= c.MaxFamilies && c.MaxFamilies <= 4096, "--max-replicas is %d: a store has 1 to 4096 column families", c.MaxFamilies)
	demand(1 <= c.SpareFamilies && c.SpareFamilies <= 64, "%d spare families: 1 to 64", c.SpareFamilies)
	demand(c.MaxOpenFiles == -1 || c.MaxOpenFiles >= 64, "%d open files: -1 or at least 64", c.MaxOpenFiles)
	demand(1 <= c.BackgroundJobs && c.BackgroundJobs <= maxBackgroundJobs, "%d background jobs: 1 to %d", c.BackgroundJobs, maxBackgroundJobs)
	return errors.Join(errs...)
}
