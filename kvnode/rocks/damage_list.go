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

// damagedName is the file that lists the damaged families. They cannot be a record in the
// database, which takes no writes after a failed compaction.
const damagedName = "DAMAGED"

// damage is the first failure in a family.
type damage struct {
	Table    string `json:"table"` // "" if RocksDB named none
	Checksum uint32 `json:"checksum"`
	Cause    string `json:"cause"`
}

// damageList remembers the damaged families across starts, by their numbers.
type damageList struct {
	dir string

	adding   sync.Mutex
	families atomic.Pointer[map[uint32]damage] // replaced, never modified
}

// loadDamageList leaves out the families that are gone, and those whose table was removed or
// repaired. It starts with an empty list if it cannot read one: the next failure restores it.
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

// add lists a family. After an error it is listed only until the process ends.
func (d *damageList) add(number uint32, found damage) error {
	d.adding.Lock()
	defer d.adding.Unlock()
	next := map[uint32]damage{number: found}
	maps.Copy(next, d.all())
	// Another writer that finds the family listed may end the process, so the file comes first.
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
