package etcdfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/shard/etcd"
)

// scene has the records of an etcd, and the keys that exist in it.
type scene struct {
	prefix   etcd.Prefix
	records  map[string][]byte
	live     map[string]*mvccpb.KeyValue
	revision int64
	scans    int
}

// newScene makes random changes, three in each revision. Every tenth is a deletion.
func newScene(changes, keys, mostValueBytes, leases int) *scene {
	s := &scene{prefix: keyspace.EtcdPrefix("k8s"), records: map[string][]byte{}, live: map[string]*mvccpb.KeyValue{}, revision: 1}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range changes {
		c := etcd.Change{Key: fmt.Append(nil, random.IntN(keys))}
		c.At = etcd.Position{Revision: int64(2 + i/3), Sub: uint32(i % 3)}
		delete(s.live, string(c.Key))
		if i%10 != 9 {
			c.Create, c.Version, c.Lease, c.Size = 2, int64(1+i), int64(random.IntN(leases+1)), random.IntN(mostValueBytes+1)
			c.Value = bytes.Repeat([]byte{byte(i)}, c.Size)
			s.live[string(c.Key)] = &mvccpb.KeyValue{
				Key: c.Key, Value: c.Value, CreateRevision: 2, ModRevision: c.At.Revision, Version: c.Version, Lease: c.Lease,
			}
		}
		s.records[string(s.prefix.Entry(c.Key))], s.records[string(s.prefix.Change(c.At))], s.revision = c.Entry.Encode(), c.Encode(), c.At.Revision
	}
	for id := range leases {
		s.records[string(s.prefix.Lease(int64(1+id)))] = (&etcd.Lease{TTL: 60}).Encode()
	}
	head := etcd.NewHead(etcd.DefaultHistoryMs)
	head.Revision = s.revision
	s.records[string(s.prefix.Head())] = head.Encode()
	return s
}

func (s *scene) open(t *testing.T) *State {
	sorted := slices.Sorted(maps.Keys(s.records))
	state, err := Open(s.prefix, func(start, end []byte, visit func(key, value []byte) error) error {
		s.scans++
		for i, _ := slices.BinarySearch(sorted, string(start)); i < len(sorted) && sorted[i] < string(end); i++ {
			if err := visit([]byte(sorted[i]), s.records[sorted[i]]); err != nil {
				return err
			}
		}
		return nil
	})
	must(t, err)
	return state
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openFile(t *testing.T, file []byte) *bolt.DB {
	pages := file[:len(file)-sha256.Size]
	if sum := sha256.Sum256(pages); !bytes.HasSuffix(file, sum[:]) {
		t.Fatal("the checksum is wrong")
	}
	path := filepath.Join(t.TempDir(), "db")
	must(t, os.WriteFile(path, pages, 0o600))
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true})
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func checkPages(tx *bolt.Tx) (all error) {
	for err := range tx.Check() {
		all = errors.Join(all, err)
	}
	return all
}

func TestBboltReadsAndChangesTheFile(t *testing.T) {
	for name, c := range map[string]struct{ changes, keys, valueBytes, leases int }{
		"empty":           {},
		"one key":         {1, 1, 10, 1},
		"tiny keys":       {9000, 9000, 1, 5000},
		"mostly history":  {2000, 20, 300, 2},
		"large values":    {30, 30, 600_000, 0},
		"levels of nodes": {1200, 100_000, 16_000, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(c.changes, c.keys, c.valueBytes, c.leases)
			state := s.open(t)
			var file bytes.Buffer
			must(t, state.Save(&file, s.revision, nil))
			if size, contents := int64(file.Len()), state.keyBytes+state.leaseBytes; size != state.FileBytes() || size > contents+contents/15+8*pageBytes {
				t.Errorf("the file has %d bytes for %d, and has announced %d", size, contents, state.FileBytes())
			}
			db := openFile(t, file.Bytes())
			must(t, db.Update(func(tx *bolt.Tx) error {
				must(t, checkPages(tx))
				changes := tx.Bucket([]byte(KeyBucket))
				var all [][]byte
				must(t, changes.ForEach(func(key, value []byte) error {
					all = append(all, bytes.Clone(key))
					kv := &mvccpb.KeyValue{}
					must(t, proto.Unmarshal(value, kv))
					revision, deletion, _ := ParseChangeKey(key)
					if !deletion && (!proto.Equal(kv, s.live[string(kv.Key)]) || revision != kv.ModRevision || !bytes.Equal(changes.Get(key), value)) {
						t.Fatalf("the change %x is %.200v", key, kv)
					}
					delete(s.live, string(kv.Key))
					return nil
				}))
				last, _, _ := ParseChangeKey(all[len(all)-1])
				if leases := tx.Bucket([]byte(LeaseBucket)).Stats().KeyN; len(s.live) > 0 || last != s.revision || leases != c.leases {
					t.Errorf("the file lacks %d keys, ends at revision %d of %d, and has %d leases", len(s.live), last, s.revision, leases)
				}
				for _, key := range all[len(all)/3:] {
					must(t, changes.Delete(key))
				}
				return changes.Put(ChangeKey(last+1, 0), nil)
			}))
			must(t, db.View(checkPages))
		})
	}
}

func TestAFileLacksTheChangesOfDividedWork(t *testing.T) {
	s := newScene(60, 20, 100, 1)
	at := etcd.After(s.revision)
	for _, key := range append(slices.Sorted(maps.Keys(s.live))[:6], "new") {
		was, _ := etcd.DecodeEntry(s.records[string(s.prefix.Entry([]byte(key)))])
		c := etcd.Change{Entry: etcd.Entry{At: at, Previous: was.At}, PreviousSize: was.Size, Key: []byte(key)}
		delete(s.records, string(s.prefix.Entry(c.Key)))
		if at.Sub%2 == 0 {
			c.Create, c.Version = 2, was.Version+1
			s.records[string(s.prefix.Entry(c.Key))] = c.Entry.Encode()
		}
		s.records[string(s.prefix.Change(at))], at = c.Encode(), at.Next()
	}
	head := etcd.NewHead(etcd.DefaultHistoryMs)
	head.Revision, head.Divided = s.revision, true
	s.records[string(s.prefix.Head())] = head.Encode()

	state, got := s.open(t), map[string]*mvccpb.KeyValue{}
	must(t, state.Save(io.Discard, s.revision, nil))
	must(t, state.Visit(Visitor{
		Lease: func(int64, int64) error { return nil },
		Key:   func(kv *mvccpb.KeyValue) error { got[string(kv.Key)] = kv; return nil },
	}))
	if !maps.EqualFunc(got, s.live, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
		t.Errorf("the file has the keys %q, want %q", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(s.live)))
	}
}

func TestEachBranchHasTwoChildren(t *testing.T) {
	for _, leaves := range []int{2, fanOut - 1, fanOut, fanOut + 1, 2*fanOut - 1, 2 * fanOut, (fanOut-1)*fanOut + 1, fanOut*fanOut + 1} {
		var file bytes.Buffer
		keys := tree{file: &pageWriter{out: &file, pages: 1 << 20}}
		for i := range leaves {
			keys.addChild(0, ChangeKey(int64(i), 0), 0)
		}
		keys.bucket(KeyBucket)
		children := 0
		for page := range slices.Chunk(file.Bytes(), pageBytes) {
			n := int(order.Uint16(page[10:]))
			if children += n; n < 2 {
				t.Errorf("of %d leaves, a branch has %d children", leaves, n)
			}
		}
		if branches := file.Len() / pageBytes; children != leaves+branches-1 {
			t.Errorf("%d leaves and %d branches are %d children", leaves, branches, children)
		}
	}
}

func TestASmallIndexCostsOnlyFurtherScans(t *testing.T) {
	s := newScene(900, 500, 20, 2)
	state := s.open(t)
	var want []byte
	for _, indexKeys := range []int{state.Keys, state.Keys - 1, 50, 0} {
		var file bytes.Buffer
		state.IndexKeys, s.scans = indexKeys, 0
		must(t, state.Save(&file, s.revision, nil))
		if want == nil {
			want = file.Bytes()
		}
		parts := s.scans / 2
		if !bytes.Equal(file.Bytes(), want) || (parts == 1) != (indexKeys == state.Keys) || parts > 1+state.Keys/max(3, indexKeys*3/4) {
			t.Errorf("with an index of %d keys, the file differs or has taken %d parts", indexKeys, parts)
		}
	}
}

func TestValuesAreNotHeldInMemory(t *testing.T) {
	s := newScene(64, 1<<30, 2<<20, 0)
	state := s.open(t)
	probe := heaptest.Start(func() int64 { return 0 })
	must(t, state.Save(io.Discard, s.revision, &Visitor{Key: func(kv *mvccpb.KeyValue) error {
		if kv.ModRevision == s.revision {
			probe.Sample("the last key")
		}
		return nil
	}}))
	probe.Check(t, 8<<20)
}

func TestDamagedRecordsGiveNoChecksum(t *testing.T) {
	at := etcd.Position{Revision: 2, Sub: 1}
	for name, damage := range map[string]func(*scene){
		"a missing value": func(s *scene) { delete(s.records, string(s.prefix.Change(at))) },
		"a garbled value": func(s *scene) { s.records[string(s.prefix.Change(at))] = []byte("?") },
		"a shared value": func(s *scene) {
			s.records[string(s.prefix.Entry([]byte("twin")))] = (&etcd.Entry{At: at, Create: 2, Version: 1}).Encode()
		},
		"a longer value": func(s *scene) {
			longer := etcd.Change{Entry: etcd.Entry{At: at, Create: 2, Version: 1}, Key: []byte("k"), Value: make([]byte, 1<<20)}
			s.records[string(s.prefix.Change(at))] = longer.Encode()
		},
	} {
		s := newScene(3, 1<<30, 10, 0)
		damage(s)
		var file bytes.Buffer
		if err := s.open(t).Save(&file, s.revision, nil); !errors.Is(err, etcd.ErrDamaged) || file.Len()%pageBytes != 0 {
			t.Errorf("%s gives %d bytes and %v", name, file.Len(), err)
		}
	}
}
