package client_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
)

// txStep is one random call of a transaction. It can run on a Tx, and on a map that models the serial execution.
type txStep struct {
	kind   int
	key    string
	keys   client.Range
	stopAt int // after so many records the caller leaves the loop
}

const (
	stepGet = iota
	stepPut
	stepDelete
	stepIncrement
	stepDeleteRange
	stepScan // and all above
)

func randomKey(r *rand.Rand) string { return fmt.Sprint("{t}", r.IntN(8)) }

func randomStep(r *rand.Rand) txStep {
	s := txStep{kind: r.IntN(stepScan + 3), key: randomKey(r), stopAt: r.IntN(8)}
	s.keys = client.Range{Prefix: []byte("{t}"), Limit: uint64(r.IntN(4)), Reverse: r.IntN(2) == 0}
	for _, bound := range []*[]byte{&s.keys.Start, &s.keys.End, &s.keys.After} {
		if r.IntN(3) == 0 {
			*bound = []byte(randomKey(r))
		}
	}
	return s
}

func (s txStep) runIn(tx *client.Tx) (seen []string, _ error) {
	switch s.kind {
	case stepGet:
		record, _, err := tx.Get([]byte(s.key))
		return []string{string(record.Value)}, err
	case stepPut:
		tx.Put([]byte(s.key), []byte("-7"))
	case stepIncrement:
		tx.Increment([]byte(s.key), int64(s.stopAt))
	case stepDelete:
		tx.Delete([]byte(s.key))
	case stepDeleteRange:
		deleted, err := tx.DeleteRange(s.keys)
		return []string{fmt.Sprint(deleted)}, err
	default:
		for record, err := range tx.Scan(s.keys) {
			seen = append(seen, string(record.Key)+string(record.Value))
			if err != nil || len(seen) == s.stopAt {
				return seen, err
			}
		}
	}
	return seen, nil
}

func (s txStep) runOn(state map[string]string) (seen []string) {
	r := s.keys
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(state)), func(key string) bool {
		passed := r.After != nil && (key == string(r.After) || (key < string(r.After)) != r.Reverse)
		return passed || key < string(r.Start) || (r.End != nil && key >= string(r.End))
	})
	if r.Reverse {
		slices.Reverse(keys)
	}
	if r.Limit > 0 {
		keys = keys[:min(len(keys), int(r.Limit))]
	}
	switch s.kind {
	case stepGet:
		return []string{state[s.key]}
	case stepPut:
		state[s.key] = "-7"
	case stepIncrement:
		before, _ := strconv.Atoi(state[s.key])
		state[s.key] = strconv.Itoa(before + s.stopAt)
	case stepDelete:
		delete(state, s.key)
	case stepDeleteRange:
		maps.DeleteFunc(state, func(key, _ string) bool { return slices.Contains(keys, key) })
		return []string{fmt.Sprint(len(keys))}
	default:
		for _, key := range keys {
			if seen = append(seen, key+state[key]); len(seen) == s.stopAt {
				break
			}
		}
	}
	return seen
}

// Another writer changes keys between the steps. A transaction that commits must have seen just what it would have
// seen alone at the moment of its commit.
func TestACommittedTransactionEqualsItsSerialExecution(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{}, start(t, newData()))
		r := rand.New(rand.NewPCG(1, 2))
		state := map[string]string{}
		meddle := func() {
			key, value := randomKey(r), fmt.Sprint(r.Uint32())
			state[key] = value
			op := client.PutOp([]byte(key), []byte(value))
			if r.IntN(3) == 0 {
				delete(state, key)
				op = client.DeleteOp([]byte(key))
			}
			if _, err := kv.BatchWrite(t.Context(), op); err != nil {
				t.Fatal(err)
			}
		}
		disturbedCommits := 0
		for round := range 1500 {
			meddle()
			tx, disturbed := kv.Begin(t.Context()), false
			steps, seen := make([]txStep, 2+r.IntN(4)), map[int][]string{}
			for i := range steps {
				steps[i] = randomStep(r)
				seen[i], _ = steps[i].runIn(tx) // Commit returns the error
				if r.IntN(3) == 0 {
					disturbed = true
					meddle()
				}
			}
			tx.Put([]byte("{u}"), nil)
			if err := tx.Commit(); disturbed && errors.Is(err, client.ErrConflict) {
				continue
			} else if err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			for i, step := range steps {
				if want := step.runOn(state); !slices.Equal(seen[i], want) {
					t.Fatalf("round %d: step %d of %+v saw %q, want %q", round, i, steps, seen[i], want)
				}
			}
			if disturbed {
				disturbedCommits++
			}
		}
		if disturbedCommits < 100 {
			t.Errorf("only %d transactions committed beside other writes", disturbedCommits)
		}
	})
}

func TestTransactNamesTheRangeThatKeptChanging(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{Timeout: 500 * time.Millisecond}, start(t, newData()))
		err := kv.Transact(t.Context(), func(tx *client.Tx) error {
			tx.DeleteRange(client.Range{Prefix: []byte("calm/")})
			tx.DeleteRange(client.Range{Prefix: []byte("hot/")})
			_, err := kv.Put(t.Context(), []byte("hot/k"), nil)
			return err
		})
		if err == nil || !strings.Contains(err.Error(), `["hot/", "hot0")`) || !strings.Contains(err.Error(), "snapshot") {
			t.Error(err)
		}
	})
}

func TestAnOpenScanDoesNotSeeLaterWrites(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{}, start(t, newData()))
		kv.BatchWrite(t.Context(), client.PutOp([]byte("a"), nil), client.PutOp([]byte("b"), []byte("1")), client.PutOp([]byte("c"), nil))
		tx := kv.Begin(t.Context())
		tx.Increment([]byte("b"), 1)
		var seen []string
		for record, err := range tx.Scan(client.Range{}) {
			seen = append(seen, fmt.Sprintf("%s=%s %v", record.Key, record.Value, err))
			tx.Increment([]byte("b"), 10)
			tx.Get([]byte("b"))
			tx.Delete([]byte("c"))
		}
		if want := []string{"a= <nil>", "b=2 <nil>", "c= <nil>"}; !slices.Equal(seen, want) {
			t.Errorf("got %q, want %q", seen, want)
		}
	})
}

// The key exists at the commit just as the get saw it, so only the scan can notice that it has missed the key.
func TestAScanConflictsWithAGetThatFindsANewKeyAheadOfIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{}, start(t, newData()))
		kv.Put(t.Context(), []byte("a"), nil)
		tx := kv.Begin(t.Context())
		for range tx.Scan(client.Range{}) {
			kv.Put(t.Context(), []byte("b"), nil, client.IfAbsent())
			tx.Get([]byte("b"))
		}
		if err := tx.Commit(); !errors.Is(err, client.ErrConflict) {
			t.Errorf("the commit returned %v", err)
		}
	})
}
