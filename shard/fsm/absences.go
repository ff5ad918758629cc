package fsm

import (
	"hash/crc32"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/command"
)

// Absences gives a watched key that is absent what a version is to one that exists (X63). An absence is a period in
// which a key does not exist. Its ID changes once the key has been created, even if the key is gone again.
//
// The table is only in the memory of one replica, so applying an entry must not depend on it. The leader consults it
// before it proposes a command. An absence that it does not know counts as ended. Any goroutine may use the table.
type Absences struct {
	used atomic.Bool

	mu sync.Mutex
	// newer and older map the checksum of a key to the ID of its absence. Keys with one checksum end each other's
	// absence, which is safe. When newer is full, it replaces older.
	newer, older map[uint32]uint64
	begun        uint64

	// passed has the keys that writes of the current batch have created and removed at once. The applier owns it.
	passed []uint32
}

// absencesPerMap exceeds what one connection may watch, and just fills a map of 8,192 slots.
const absencesPerMap = command.MaxAbsences * 7 / 4

// Watch returns for each key the ID of its absence, which is never zero. New IDs are derived from the random number. If
// that is zero, Watch does nothing. Call it before reading the keys, or a write between the two would be missed.
func (a *Absences) Watch(keys [][]byte, random uint64) (ids []uint64) {
	if random == 0 {
		return nil
	}
	a.used.Store(true)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, key := range keys {
		ids = append(ids, a.watch(key, random))
	}
	return ids
}

func (a *Absences) watch(key []byte, random uint64) uint64 {
	sum := crc32.ChecksumIEEE(key)
	id := a.find(sum)
	if id == 0 {
		a.begun++ // a repeated request has the same random number
		id = (random+a.begun)<<1 | 1
	}
	if a.newer == nil || (len(a.newer) >= absencesPerMap && a.newer[sum] == 0) {
		a.newer, a.older = map[uint32]uint64{}, a.newer
	}
	a.newer[sum] = id
	return id
}

func (a *Absences) find(sum uint32) uint64 { return max(a.newer[sum], a.older[sum]) }

// Settle makes a transaction's comparison false if it names an absence that has ended, or that may end before the
// transaction is applied. The log then holds an ordinary comparison, on which all replicas agree. The transaction must
// still enter the log, because it may repeat one that has succeeded.
//
// mayEnd reports whether a command that precedes the transaction and is not applied yet may create the key.
func (a *Absences) Settle(c *command.Command, mayEnd func(key []byte) bool) {
	for compare := range c.Absences() {
		// In this order, a write that is applied meanwhile is seen by one of the two checks.
		if mayEnd(compare.Key) || !a.lasts(compare.Key, compare.Condition.Absence) {
			c.Falsify(compare)
			return
		}
	}
}

func (a *Absences) lasts(key []byte, id uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.find(crc32.ChecksumIEEE(key)) == id
}

// end ends the absences of the keys that a batch has created. The engine must have committed the batch, so that a
// later [Absences.Watch] is followed by a read that sees it.
func (a *Absences) end(batch []write) {
	passed := a.passed
	a.passed = nil
	if !a.used.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range batch {
		if !batch[i].deleted {
			a.forget(crc32.ChecksumIEEE(batch[i].key))
		}
	}
	for _, sum := range passed {
		a.forget(sum)
	}
}

func (a *Absences) forget(sum uint32) {
	delete(a.newer, sum)
	delete(a.older, sum)
}

// NotePassing implements effect.Witness.
func (s records) NotePassing(key []byte) {
	a := &s.m.txns.table.Absences
	a.passed = append(a.passed, crc32.ChecksumIEEE(key))
}
