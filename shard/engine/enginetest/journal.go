package enginetest

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

// journalKeeps checks that journal records are read back unchanged. If a Put and a journal record hold the same
// bytes, an engine may deduplicate them. To exercise that, the test's records repeat all or part of a Put's data.
func journalKeeps(t *testing.T, s *store) {
	sp, random := s.create(t), rand.NewChaCha8([32]byte{})
	want := map[engine.JournalKey][]byte{}
	b := s.engine.NewBatch()
	for i := range uint64(120) {
		value := make([]byte, i*i*5)
		if i%4 > 0 {
			_, _ = random.Read(value)
		}
		b.Delete(sp, []byte("gone"))
		b.Put(sp, []byte("key"), append([]byte("head"), value...))
		parts := [][]byte{[]byte("before"), value[:len(value)/int(1+i%3)], {byte(i)}}
		key := engine.JournalKey{JournalStream: engine.JournalStream{Shard: i % 2, Generation: 1}, First: i, Last: i + 1}
		b.Journal(key, parts)
		want[key] = bytes.Join(parts, nil)
		if i%3 == 2 {
			no(t, s.engine.Commit(b, false), "commit")
			b.Reset()
			journalHas(t, s, key, want[key])
		}
	}
	b.Release()
	for range 2 {
		s.reopen(t)
		for key, record := range want {
			journalHas(t, s, key, record)
		}
	}
	records, err := s.engine.ReadJournal(engine.JournalStream{Shard: 1, Generation: 2}, 5)
	no(t, err, "read the journal")
	equal(t, "records of another generation", len(records), 0)
}

func journalHas(t *testing.T, s *store, key engine.JournalKey, want []byte) {
	t.Helper()
	records, err := s.engine.ReadJournal(key.JournalStream, key.Last)
	no(t, err, "read the journal")
	if len(records) == 0 || !bytes.Equal(records[0], want) {
		t.Fatalf("the record %v is not the first of the %d that were found", key, len(records))
	}
}
