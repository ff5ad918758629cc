package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// inFiles writes a backup whose files have exactly the given records, valid or not.
func inFiles(t *testing.T, files ...[]*kvpb.Record) fullBackup {
	t.Helper()
	b := fullBackup{at: Directory(t.TempDir())}
	for i, records := range files {
		file, err := b.at.Create(partName(i))
		if err != nil {
			t.Fatal(err)
		}
		p, _ := newPart(unsynced{file}, partName(i), nil, b.at.PartBytes(i))
		for _, r := range records {
			p.add(r)
			if isPiece(r) {
				b.manifest.Collections += keysIn(r)
			}
		}
		u := newUploads(t.Context(), uploadBytes)
		entry, err := p.finish(u)
		if err != nil || u.wait() != nil {
			t.Fatal(err)
		}
		b.manifest.Files = append(b.manifest.Files, entry)
	}
	return b
}

type unsynced struct{ Writer }

func (w unsynced) Commit(context.Context) error {
	w.Abandon()
	return nil
}

// stringsAndLists has twelve keys. The lists have up to five pieces.
func stringsAndLists(random *rand.Rand) (all []*kvpb.Record) {
	for i := range byte(12) {
		key := []byte{'a' + i}
		if random.IntN(2) == 0 {
			all = append(all, &kvpb.Record{Key: key, Value: bytes.Repeat(key, random.IntN(3))})
			continue
		}
		pieces := 1 + random.Uint64N(5)
		for n := range pieces {
			all = append(all, recordOfPiece(key, client.Piece{Type: client.TypeList, Offset: n, Last: n == pieces-1, Elements: []client.Element{{{i, byte(n)}}}}))
		}
	}
	return all
}

func readInTurn(ctx context.Context, sources ...recordSource) (all []string, _ error) {
	for _, s := range sources {
		for r, err := range s.records(ctx) {
			if err != nil {
				return nil, err
			}
			all = append(all, fmt.Sprintf("%s=%x", r.Key, r.Value))
		}
	}
	return all, nil
}

func TestSectionsReadAndRefuseWhatOneReaderDoes(t *testing.T) {
	random, refused := rand.New(rand.NewPCG(1, 2)), 0
	for round := range 60 {
		records := stringsAndLists(random)
		switch i := random.IntN(len(records)); round % 4 {
		case 1:
			records = slices.Delete(records, i, i+1)
		case 2:
			records = slices.Insert(records, i, records[i])
		case 3:
			records = slices.Insert(records, i, &kvpb.Record{Key: []byte("z")})
		}
		b := inFiles(t, slices.Collect(slices.Chunk(records, 2+random.IntN(4)))...)
		want, damage := readInTurn(t.Context(), b)
		got, err := readInTurn(t.Context(), b.sections(t.Context(), true)...)
		if !slices.Equal(got, want) || errors.Is(err, ErrDamaged) != (damage != nil) || (err == nil && len(got) != len(records)) {
			t.Fatalf("round %d: got %v, %v; want %v, %v", round, got, err, want, damage)
		}
		if err != nil {
			refused++
		}
	}
	if refused < 30 || refused > 45 {
		t.Errorf("%d backups were refused", refused)
	}
}

func TestEachChangeBelongsToOneSectionOfAPoint(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 5 {
		b := inFiles(t, slices.Collect(slices.Chunk(stringsAndLists(random), 3))...)
		p := &Point{Base: Base{Manifest: b.manifest, At: b.at}, sorted: &sorter{limit: 7 * recordBytes}}
		t.Cleanup(p.Close)
		for _, r := range stringsAndLists(random) {
			if r.Key[0]%3 == 0 {
				p.sorted.add(r)
			}
		}
		for i := range 12 {
			key := []byte{byte('`' + random.IntN(14)), 0}[:1+i%2]
			p.sorted.add(&kvpb.Record{Key: key, Value: []byte{byte(i)}, Deleted: i%3 == 0})
		}
		want, _ := readInTurn(t.Context(), p)
		sections := p.sections(t.Context(), true)
		if got, err := readInTurn(t.Context(), sections...); err != nil || len(sections) < 3 || !slices.Equal(got, want) {
			t.Fatalf("%d sections have %v, want %v: %v", len(sections), got, want, err)
		}
	}
}

func TestCollectionsThatSpanFilesAreRestoredSideBySide(t *testing.T) {
	records := stringsAndLists(rand.New(rand.NewPCG(1, 2)))
	want, to := newTroubled(t), newTroubled(t)
	one, many := inFiles(t, records), inFiles(t, slices.Collect(slices.Chunk(records, 2))...)
	want.expectRestored(savedBackup{one.manifest, one.at}, RestoreOptions{}, Restored{Written: 12})
	to.expectRestored(savedBackup{many.manifest, many.at}, RestoreOptions{}, Restored{Written: 12})
	to.expectSameAs(want)
	o := RestoreOptions{Merge: true, Differs: func(key []byte) { t.Errorf("%s differs", key) }}
	if got, err := Restore(t.Context(), to, many, o, new(bulk.Progress)); err != nil || got != (Restored{Existing: 12}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestBlocksKeepTheirOrder(t *testing.T) {
	var records []*kvpb.Record
	for i := range byte(maxCores + 3) {
		records = append(records, &kvpb.Record{Key: []byte{i}, Value: bytes.Repeat([]byte{i}, blockBytes)})
	}
	var got []*kvpb.Record
	for r, err := range inFiles(t, records).records(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, r)
	}
	if !slices.EqualFunc(got, records, func(a, b *kvpb.Record) bool { return bytes.Equal(a.Value, b.Value) }) {
		t.Error("the values differ")
	}
}

func TestSectionsOfGrowingFilesHaveEqualSizes(t *testing.T) {
	file := func(key string) []*kvpb.Record { return []*kvpb.Record{{Key: []byte(key)}} }
	b := inFiles(t, file("a"), file("b"), file("c"), file("d"))
	b.manifest.Files[3].Stored *= 3
	if got := b.divide(t.Context(), 2, false)[0].next; got != 3 {
		t.Errorf("the first section has %d files", got)
	}
}
