package rocks

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// damagedName is the file that lists the damaged column families. The list cannot be kept in the database, which
// accepts no writes after a failed compaction.
const damagedName = "DAMAGED"

// damage describes the first failure that showed a column family to be damaged.
type damage struct {
	Table    string `json:"table"` // the damaged table file, or "" if RocksDB named none
	Checksum uint32 `json:"checksum"`
	Cause    string `json:"cause"`
}

// damageList remembers the numbers of the damaged column families across restarts.
type damageList struct {
	dir string

	adding sync.Mutex
	// families maps the number of each damaged column family to its first failure. An update replaces the whole map,
	// so readers need no lock.
	families atomic.Pointer[map[uint32]damage]
}

// loadDamageList reads the list of column families that have a corrupt table file. It omits a family that no longer
// exists, or whose corrupt file was removed or repaired. An unreadable list counts as empty. That is safe, because a
// family is listed again as soon as a read of its corrupt file fails.
func loadDamageList(dir string, families []string) *damageList {
	d := &damageList{dir: dir}
	var listed map[uint32]damage
	if text, err := os.ReadFile(filepath.Join(dir, damagedName)); err != nil || json.Unmarshal(text, &listed) != nil {
		listed = nil
	}
	maps.DeleteFunc(listed, func(number uint32, found damage) bool {
		if number != ownFamilies && !slices.Contains(families, name(number)) {
			return true
		}
		sum, err := d.checksum(found.Table)
		return sum != found.Checksum || errors.Is(err, os.ErrNotExist)
	})
	d.families.Store(&listed)
	return d
}

func (d *damageList) all() map[uint32]damage { return *d.families.Load() }

func (d *damageList) of(number uint32) (damage, bool) {
	found, known := d.all()[number]
	return found, known
}

// add records a column family as damaged. If saving the list fails, the record lasts only until the process ends.
func (d *damageList) add(number uint32, found damage) error {
	d.adding.Lock()
	defer d.adding.Unlock()
	next := map[uint32]damage{number: found}
	maps.Copy(next, d.all())
	// Update the list in memory only after saving the file. A goroutine that sees the new entry may make the process
	// exit, and an unsaved entry would then be lost.
	defer d.families.Store(&next)
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(d.dir, damagedName), text, 0o600)
}

// checksum returns the checksum of as much of a table file as can be read.
func (d *damageList) checksum(table string) (uint32, error) {
	if table == "" {
		return 0, nil
	}
	f, err := os.Open(filepath.Join(d.dir, table))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	hash := crc32.NewIEEE()
	_, err = io.Copy(hash, f)
	return hash.Sum32(), err
}
