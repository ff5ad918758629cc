package fsmtest

import (
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Digest runs fsm.ReadDigest on the given records, which are indexed by engine key. The result is the checksums that
// a replica with exactly this data would report.
func Digest(records map[string]string, start []byte, maxParts, partBytes int) (fsm.Digest, error) {
	e := mem.New(mem.Options{})
	b := e.NewBatch()
	defer b.Release()
	for key, value := range records {
		b.Put(engine.Local, []byte(key), []byte(value))
	}
	if err := e.Commit(b, false); err != nil {
		return fsm.Digest{}, err
	}
	view, err := e.View(engine.Local)
	if err != nil {
		return fsm.Digest{}, err
	}
	defer view.Release()
	it, err := view.Export()
	if err != nil {
		return fsm.Digest{}, err
	}
	defer it.Close()
	return fsm.ReadDigest(it, start, maxParts, partBytes)
}
