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
	coldKeys       = 256 // about 32 blocks in each shard
)

// diskLoad is the light workload that runs while a disk is bad. Each key is written once, with a value that follows
// from its name, so every answer and every replica can be checked at once. The load also increments a counter, which
// reveals a return to an older state.
type diskLoad struct {
	kv *client.Client
	// cold lists the keys that are in table files and are not read before the fault.
	cold []string

	// Only the method step uses these fields. The counter's value must lie between the two bounds.
	steps                 int
	leastCount, mostCount int64

	mu           sync.Mutex
	acknowledged []string
	wrong        error
}

// valueOf returns incompressible bytes.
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
		outcomes, err := l.kv.BatchWrite(ctx, puts...)
		for _, outcome := range outcomes {
			err = cmp.Or(err, outcome.Err)
		}
		return err
	})
}

// step writes a key, reads it and increments the counter. Calls may fail.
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
	_ = l.read(ctx, []string{key}) // l.read itself records a wrong value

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

// advanced returns a condition for cluster.expect, which holds once the given number of further writes has been
// acknowledged.
func (l *diskLoad) advanced(writes int) func(context.Context) error {
	target := len(l.keys()) + writes
	return func(context.Context) error {
		if len(l.keys()) < target {
			return errors.New("too few were acknowledged")
		}
		return nil
	}
}

// read gets acknowledged keys through the router, and returns the first failure.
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

// createCold sends a put-if-absent for each cold key. The puts must fail, but every replica has to read the
// key to apply them.
func (l *diskLoad) createCold(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var puts []client.Op
	for _, key := range l.cold {
		puts = append(puts, client.PutOp([]byte(key), []byte("the key was absent"), client.IfAbsent()))
	}
	outcomes, err := l.kv.BatchWrite(ctx, puts...)
	for i, outcome := range outcomes {
		err = cmp.Or(err, outcome.Err)
		if outcome.Err == nil && outcome.Write.Applied {
			l.noteWrong("a write found %s absent", l.cold[i])
		}
	}
	return err
}

// checkReplica reads one replica directly, without the router. The replica may still lack keys, but must never
// have a wrong value.
func (l *diskLoad) checkReplica(ctx context.Context, addr string, route *pdpb.Route, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	found := map[string]bool{}
	scan := &kvpb.ScanPageRequest{Start: []byte(loadPrefix), End: kvpb.PrefixEnd([]byte(loadPrefix))}
	err := scanReplica(ctx, addr, route, scan, func(record *kvpb.Record) {
		found[string(record.Key)] = true
		if !bytes.Equal(record.Value, valueOf(string(record.Key))) {
			l.noteWrong("the store at %s has another value for %s", addr, record.Key)
		}
	})
	if err != nil {
		return err
	}
	for _, key := range keys {
		if owns(route, key) && !found[key] {
			return fmt.Errorf("%w, such as %s", errIncomplete, key)
		}
	}
	return nil
}
