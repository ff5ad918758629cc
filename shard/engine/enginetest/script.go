package enginetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/shard/engine"
)

// Script generates a reproducible sequence of write batches for crash tests. The batches are numbered from 1, and
// each writes its own number to the engine. After a crash, a test can thus tell which batch was the last to survive,
// and check that all batches up to it are complete.
type Script struct {
	Seed   uint64
	Spaces []engine.Space // the spaces to write, in addition to engine.Local
}

const (
	scriptKeys   = 64
	scriptWrites = 12 // the largest number of random writes in one batch
)

var counterKey = []byte("script")

// Fill resets b and fills it with the writes of batch number n of s.
func (s Script) Fill(b engine.Batch, n int) {
	b.Reset()
	all := s.all()
	s.each(n, func(space int, key, value string, deletes bool) {
		if deletes {
			b.Delete(all[space], []byte(key))
		} else {
			b.Put(all[space], []byte(key), []byte(value))
		}
	})
	b.Put(engine.Local, counterKey, strconv.AppendInt(nil, int64(n), 10))
}

// Survived returns the number n of the Script's batches that have survived a crash. It returns an error unless the
// engine holds exactly the result of the first n batches.
func (s Script) Survived(e engine.Engine) (int, error) {
	local, err := read(e, engine.Local)
	if err != nil {
		return 0, err
	}
	n := 0
	if counter, ok := local[string(counterKey)]; ok {
		delete(local, string(counterKey))
		if n, err = strconv.Atoi(counter); err != nil {
			return 0, err
		}
	}
	want := s.state(n)
	for i, sp := range s.all() {
		got := local
		if sp != engine.Local {
			if got, err = read(e, sp); err != nil {
				return n, err
			}
		}
		if diff := compare(got, want[i]); diff != "" {
			return n, fmt.Errorf("space %d is not as after batch %d: %s", sp, n, diff)
		}
	}
	return n, nil
}

func (s Script) all() []engine.Space { return append([]engine.Space{engine.Local}, s.Spaces...) }

// each yields the writes of batch n.
func (s Script) each(n int, do func(space int, key, value string, deletes bool)) {
	rng := rand.New(rand.NewPCG(s.Seed, uint64(n)))
	for i := range 1 + rng.IntN(scriptWrites) {
		space, key := rng.IntN(len(s.Spaces)+1), fmt.Sprintf("key%02d", rng.IntN(scriptKeys))
		do(space, key, fmt.Sprintf("batch %d write %d", n, i), rng.IntN(4) == 0)
	}
}

// state returns what each space holds after n batches.
func (s Script) state(n int) []map[string]string {
	state := make([]map[string]string, len(s.Spaces)+1)
	for i := range state {
		state[i] = map[string]string{}
	}
	for batch := range n {
		s.each(batch+1, func(space int, key, value string, deletes bool) {
			if deletes {
				delete(state[space], key)
			} else {
				state[space][key] = value
			}
		})
	}
	return state
}

func read(e engine.Engine, sp engine.Space) (map[string]string, error) {
	v, err := e.View(sp)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	it, err := v.Iterate(nil, nil)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	pairs := map[string]string{}
	for ok := it.First(); ok; ok = it.Next() {
		pairs[string(it.Key())] = string(it.Value())
	}
	return pairs, it.Err()
}

// compare describes the first difference between two maps. It returns "" if they are equal.
func compare(got, want map[string]string) string {
	var diffs []string
	for k, v := range want {
		if got[k] != v {
			diffs = append(diffs, fmt.Sprintf("%s holds %q, want %q", k, got[k], v))
		}
	}
	for k, v := range got {
		if _, ok := want[k]; !ok {
			diffs = append(diffs, fmt.Sprintf("%s holds %q, want nothing", k, v))
		}
	}
	if len(diffs) == 0 {
		return ""
	}
	return slices.Min(diffs)
}
