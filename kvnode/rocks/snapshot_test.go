package rocks

import (
	"testing"

	"github.com/linxGnu/grocksdb"
)

func TestASnapshotHoldsNoMemtableAndOutlivesCompactionAndDrop(t *testing.T) {
	e, err := openWithoutLoops(Config{Dir: t.TempDir(), SpareFamilies: 2})
	check(t, err)
	defer closed(t, e)
	space := created(t, e)
	f := e.spaces[space]
	write := func(value string) {
		b := e.NewBatch()
		defer b.Release()
		b.Put(space, []byte("key"), []byte(value))
		b.Put(space, []byte("large"), make([]byte, 4<<20))
		check(t, e.Commit(b, false))
	}
	write("old")
	snapshot, err := e.FixedView(space)
	check(t, err)
	write("new")
	f.compact(grocksdb.Range{}, grocksdb.KForce)
	if held := f.property("rocksdb.size-all-mem-tables"); held >= 4<<20 {
		t.Errorf("%d bytes of memtables are held after the flush", held)
	}
	check(t, e.DropSpace(space))
	if emptied, err := e.recycle(); emptied || err != nil {
		t.Errorf("the family of a snapshot was emptied: %v, %v", emptied, err)
	}

	it, err := snapshot.Iterate(nil, nil)
	check(t, err)
	if !it.First() || string(it.Value()) != "old" {
		t.Errorf("the snapshot has lost its value: %v", it.Err())
	}
	it.Close()
	snapshot.Release()
	if emptied, err := e.recycle(); !emptied || err != nil {
		t.Errorf("after the release the family was not emptied: %v", err)
	}
}
