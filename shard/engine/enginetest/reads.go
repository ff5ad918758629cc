package enginetest

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

func getCopies(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1")
	v := s.view(t, engine.Local)
	defer v.Release()
	value, _, err := v.Get([]byte("a"))
	no(t, err, "get")
	s.write(t, engine.Local, "a=2")
	equal(t, "a value got before the next commit", string(value), "1")
	value[0] = 'x'
	equal(t, "the value in the store", get(t, v, "a"), "2")
}

func getMany(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1 b= c=3 d=4 -d")
	v := s.view(t, engine.Local)
	defer v.Release()
	ask := func(keys ...string) string {
		t.Helper()
		var (
			requested = make([][]byte, len(keys))
			values    []string
		)
		for i, k := range keys {
			requested[i] = []byte(k)
		}
		no(t, v.GetMany(requested, func(i int, value []byte, ok bool) {
			equal(t, "the order of results", i, len(values))
			if !ok {
				value = []byte("none")
			}
			equal(t, "the result of Get", get(t, v, keys[i]), string(value))
			values = append(values, string(value))
		}), "get many")
		return strings.Join(values, ",")
	}
	equal(t, "no key", ask(), "")
	equal(t, "one key", ask("a"), "1")
	equal(t, "a missing key", ask("x"), "none")
	equal(t, "unordered, twice, missing, deleted, empty", ask("c", "a", "x", "c", "d", "b", "", "a"), "3,1,none,3,none,,none,1")
	s.write(t, engine.Local, "=0")
	equal(t, "the empty key", ask("", "a"), "0,1")
	large := strings.Repeat("g", 100<<10)
	s.write(t, engine.Local, "large="+large)
	equal(t, "large ones among little ones", ask("a", "large", "x", "large", "c"), "1,"+large+",none,"+large+",3")
}

// getManyNeverGoesBack increments the values of 4 keys while readers read them. No read may return a lower value for
// a key than an earlier read did.
func getManyNeverGoesBack(t *testing.T, s *store) {
	c := counting{space: s.create(t), keys: [][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("d")}}
	no(t, c.write(s.engine, 0), "commit")
	v := s.view(t, c.space)
	defer v.Release()

	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for c.written.Load() < 3000 && !t.Failed() {
				if err := c.read(v); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for n := 1; n <= 3000 && !t.Failed(); n++ {
		no(t, c.write(s.engine, n), "commit")
	}
	readers.Wait()
}

type counting struct {
	space   engine.Space
	keys    [][]byte
	written atomic.Int64
	seen    [4]atomic.Int64 // for each key, the highest value that any reader has seen
}

func (c *counting) write(e engine.Engine, n int) error {
	b := e.NewBatch()
	defer b.Release()
	for _, k := range c.keys {
		b.Put(c.space, k, strconv.AppendInt(nil, int64(n), 10))
	}
	defer c.written.Store(int64(n))
	return e.Commit(b, false)
}

func (c *counting) read(v engine.View) error {
	var before [4]int64
	for i := range before {
		before[i] = c.seen[i].Load()
	}
	var wrong error
	err := v.GetMany(c.keys, func(i int, value []byte, _ bool) {
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil || n < before[i] {
			wrong = errors.Join(wrong, fmt.Errorf("key %s is %q after %d was seen", c.keys[i], value, before[i]))
		}
		for seen := before[i]; seen < n && !c.seen[i].CompareAndSwap(seen, n); {
			seen = c.seen[i].Load()
		}
	})
	return errors.Join(wrong, err)
}

func viewOutlivesDrop(t *testing.T, s *store) {
	sp := s.create(t)
	s.write(t, sp, "a=1 b=2 c=3")
	v := s.view(t, sp)
	v.Retain()
	old, err := v.Iterate(nil, nil)
	no(t, err, "iterate before the drop")
	s.drop(t, sp)

	equal(t, "space of the view", v.Space(), sp)
	equal(t, "get after the drop", get(t, v, "b"), "2")
	s.write(t, engine.Local, "other=write")
	s.write(t, s.create(t), "b=of another space")
	v.Release()
	equal(t, "get by the second holder", get(t, v, "b"), "2")
	equal(t, "iterator taken after the drop", dump(t, v), "a=1 b=2 c=3")
	no(t, v.GetMany([][]byte{[]byte("c")}, func(_ int, value []byte, _ bool) {
		equal(t, "get many after the drop", string(value), "3")
	}), "get many after the drop")
	v.Release()
	equal(t, "iterator taken before the drop stands", old.Last() && string(old.Key()) == "c", true)
	old.Close()
}
