package chaos

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

const (
	loadPrefix     = "load/"
	loadValueBytes = 1 << 10
	loadPause      = 100 * time.Millisecond
	coldKeys       = 256 // the number of keys written before the fault; they fill about 32 RocksDB blocks per shard
)

// diskLoad is the light workload that runs during a disk fault. Each key is written once, with a value derived from
// the key, so any read can be checked immediately. The workload also increments a counter, which would go backwards
// if the cluster reverted to older data.
type diskLoad struct {
	kv *client.Client
	// cold lists keys that were flushed to SST files, and are not read before the fault. Reading them must therefore
	// go to the disk.
	cold []string

	// "steps" counts the calls of diskLoad.step, which is the only user of these fields.
	//
	// leastCount and mostCount bound the value of the counter key that the workload increments. The exact value is
	// unknown, because a failed increment may or may not have taken effect.
	steps                 int
	leastCount, mostCount int64

	mu           sync.Mutex
	acknowledged []string
	wrong        error
}

// valueOf returns the value that the workload writes to a key. The bytes are incompressible, and depend only on the
// key.
func valueOf(key string) []byte {
	value := make([]byte, loadValueBytes)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(key))).Read(value) // never fails
	return value
}

func (l *diskLoad) writeCold(ctx context.Context) error {
	var puts []client.Op
	for i := range coldKeys {
		key := fmt.Sprint(loadPrefix, "cold/", i)
		l.cold = append(l.cold, key)
		puts = append(puts, client.PutOp([]byte(key), valueOf(key)))
	}
	return launch.Await(ctx, startTakes, func(ctx context.Context) error {
		_, err := l.kv.BatchWrite(ctx, puts...)
		return err
	})
}

// step runs one iteration of the workload: it writes a new key, reads it back and increments the counter key. It
// tolerates failed calls, but records wrong results.
func (l *diskLoad) step(ctx context.Context, counter string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	l.steps++
	key := fmt.Sprint(loadPrefix, "new/", l.steps)
	if _, err := l.kv.Put(ctx, []byte(key), valueOf(key)); err != nil {
		return
	}
	l.mu.Lock()
	l.acknowledged = append(l.acknowledged, key)
	l.mu.Unlock()
	_ = l.read(ctx, []string{key}) // The read is allowed to fail. If it returns a wrong value, l.read records a violation.

	l.mostCount++
	count, err := l.kv.Increment(ctx, []byte(counter), 1)
	if err != nil {
		return
	}
	if count <= l.leastCount || count > l.mostCount {
		l.noteWrong("an increment returned %d, after %d and in %d attempts", count, l.leastCount, l.mostCount)
	}
	l.leastCount = count
}

func (l *diskLoad) noteWrong(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wrong == nil {
		l.wrong = Found{"wrong data: " + fmt.Sprintf(format, args...)}
	}
}

func (l *diskLoad) violation() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wrong
}

// keys returns the keys whose writes have been acknowledged so far.
func (l *diskLoad) keys() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Concat(l.cold, l.acknowledged)
}

// advanced returns a check that passes once the workload has completed the given number of writes, counted from this
// call.
func (l *diskLoad) advanced(writes int) func(context.Context) error {
	target := len(l.keys()) + writes
	return func(context.Context) error {
		if len(l.keys()) < target {
			return errors.New("too few were acknowledged")
		}
		return nil
	}
}

// read fetches the given keys through the router, and returns the first error. It records a violation if a value is
// wrong or missing. So pass only keys whose writes were acknowledged.
func (l *diskLoad) read(ctx context.Context, keys []string) (err error) {
	var raw [][]byte
	for _, key := range keys {
		raw = append(raw, []byte(key))
	}
	for i, answer := range l.kv.BatchGet(ctx, raw) {
		err = cmp.Or(err, answer.Err)
		if answer.Err == nil && !bytes.Equal(answer.Record.Value, valueOf(keys[i])) {
			l.noteWrong("a get of %s returned another value (found: %t)", keys[i], answer.Found)
		}
	}
	return err
}

func (l *diskLoad) readAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return l.read(ctx, l.keys())
}

// createCold makes every replica read the keys that were written before the fault (l.cold). It does so with a
// put-if-absent for each key, whose condition every replica must evaluate. All the keys exist, so it records a
// violation if any put succeeds.
func (l *diskLoad) createCold(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var puts []client.Op
	for _, key := range l.cold {
		puts = append(puts, client.PutOp([]byte(key), []byte("the key was absent"), client.IfAbsent()))
	}
	outcomes, err := l.kv.BatchWrite(ctx, puts...)
	for i, outcome := range outcomes {
		if outcome.Err == nil && outcome.Write.Applied {
			l.noteWrong("a write found %s absent", l.cold[i])
		}
	}
	return err
}

// checkReplica reads one replica directly, without the router. A wrong value is recorded as a violation, which fails
// the test. A missing key only causes an error, because the replica may still be catching up. The caller can then
// retry.
func (l *diskLoad) checkReplica(ctx context.Context, addr string, route *pdpb.Route, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return findKeys(ctx, addr, route, loadPrefix, keys, func(record *kvpb.Record) {
		if !bytes.Equal(record.Value, valueOf(string(record.Key))) {
			l.noteWrong("the store at %s has another value for %s", addr, record.Key)
		}
	})
}
