package etcdapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	largeWriters = 16
	// bulkCallers load and check the keys, in requests of up to bulkBytes and bulkKeys.
	bulkCallers = 4
	bulkBytes   = 1 << 20
	bulkKeys    = 128

	// A call may take callTimeout, and is repeated until outageTimeout has passed.
	callTimeout   = 10 * time.Second
	outageTimeout = 2 * time.Minute
	retryPause    = 100 * time.Millisecond
)

// largeKeys writes the keys of a large etcd, and remembers what the etcd has acknowledged.
type largeKeys struct {
	client     *clientv3.Client
	valueBytes int
	// acknowledged has an element for each key. One goroutine at a time uses an element.
	acknowledged []keyState

	loaded, updates, events, retries atomic.Int64
	latencies                        latencies
}

// keyState is a key's number of updates, from which its value follows, and the revision of its latest write.
type keyState struct{ updates, revision int64 }

// value is half random and half zeros, so that it compresses to a half.
func (k *largeKeys) value(key int, updates int64) []byte {
	value := make([]byte, k.valueBytes)
	workload.Filler(value[:(len(value)+1)/2], uint64(updates)<<32|uint64(key))
	return value
}

// inBulk calls "do" for consecutive ranges that cover all keys.
func (k *largeKeys) inBulk(ctx context.Context, do func(ctx context.Context, from, to int) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(bulkCallers)
	keys, step := len(k.acknowledged), max(1, min(bulkKeys, bulkBytes/k.valueBytes))
	for from := 0; from < keys && running.Err() == nil; from += step {
		group.Go(func() error {
			return k.retry(running, func(ctx context.Context) error { return do(ctx, from, min(from+step, keys)) })
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// retry repeats a call until it succeeds or finds a fault.
func (k *largeKeys) retry(ctx context.Context, call func(context.Context) error) error {
	for began := time.Now(); ; k.retries.Add(1) {
		attempt, cancel := context.WithTimeout(ctx, callTimeout)
		err := call(attempt)
		cancel()
		if err == nil || errors.As(err, new(runner.CheckError)) {
			return err
		}
		if time.Since(began) > outageTimeout {
			return runner.CheckError{Err: fmt.Errorf("a call has failed for %v: %w", outageTimeout, err)}
		}
		if err := runner.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}

func (k *largeKeys) load(ctx context.Context) error {
	return k.inBulk(ctx, func(ctx context.Context, from, to int) error {
		var puts []clientv3.Op
		for key := from; key < to; key++ {
			puts = append(puts, clientv3.OpPut(podKey(key), string(k.value(key, 0))))
		}
		revision, err := k.write(ctx, from, keyState{}, k.value(from, 0), puts...)
		if err != nil {
			return err
		}
		for key := from; key < to; key++ {
			k.acknowledged[key].revision = revision
		}
		k.loaded.Add(int64(to - from))
		return nil
	})
}

// write makes the puts if the key is in the given state, and returns their revision. It can be repeated after an unknown outcome,
// because it recognizes the key's next value.
func (k *largeKeys) write(ctx context.Context, key int, from keyState, next []byte, puts ...clientv3.Op) (revision int64, _ error) {
	name := podKey(key)
	done, err := k.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(name), "=", from.revision)).Then(puts...).Else(clientv3.OpGet(name)).Commit()
	if err != nil {
		return 0, err
	}
	if done.Succeeded {
		return done.Header.Revision, nil
	}
	if found := done.Responses[0].GetResponseRange().Kvs; len(found) == 1 && bytes.Equal(found[0].Value, next) {
		return found[0].ModRevision, nil
	}
	return 0, runner.CheckError{Err: fmt.Errorf("%s has lost revision %d, although no other client writes it", name, from.revision)}
}

// overwrite updates random keys at the given rate until "stop" is closed. It completes the updates that are under way.
func (k *largeKeys) overwrite(ctx context.Context, perSecond int, stop <-chan struct{}) error {
	group, ctx := errgroup.WithContext(ctx)
	period := largeWriters * time.Second / time.Duration(perSecond)
	for writer := range largeWriters {
		group.Go(func() error {
			// Starting at different times makes the requests as hard to batch as those of independent clients.
			for due := time.Now().Add(period * time.Duration(writer) / largeWriters); ; due = due.Add(period) {
				select {
				case <-stop:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(time.Until(due)):
				}
				if err := k.update(ctx, rand.IntN(len(k.acknowledged)/largeWriters)*largeWriters+writer); err != nil {
					return err
				}
			}
		})
	}
	return group.Wait()
}

func (k *largeKeys) update(ctx context.Context, key int) error {
	old := k.acknowledged[key]
	next := k.value(key, old.updates+1)
	sent := time.Now()
	return k.retry(ctx, func(ctx context.Context) error {
		revision, err := k.write(ctx, key, old, next, clientv3.OpPut(podKey(key), string(next)))
		if err != nil {
			return err
		}
		k.acknowledged[key] = keyState{old.updates + 1, revision}
		k.updates.Add(1)
		k.latencies.add(sent)
		return nil
	})
}

// watch counts the events after a revision until ctx ends. Only updates write, so each revision has one event.
func (k *largeKeys) watch(ctx context.Context, after int64) error {
	for response := range k.client.Watch(ctx, podPrefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(after+1)) {
		if err := response.Err(); err != nil && ctx.Err() == nil {
			return runner.CheckError{Err: fmt.Errorf("the watch has ended: %w", err)}
		}
		for _, event := range response.Events {
			if want := after + k.events.Add(1); event.Kv.ModRevision != want {
				return runner.CheckError{Err: fmt.Errorf("the watch has got revision %d instead of %d", event.Kv.ModRevision, want)}
			}
		}
	}
	return nil
}

// check reads all keys. No update may be under way.
func (k *largeKeys) check(ctx context.Context) error {
	return k.inBulk(ctx, func(ctx context.Context, from, to int) error {
		got, err := k.client.Get(ctx, podKey(from), clientv3.WithRange(podKey(to-1)+"\x00"))
		if err != nil {
			return err
		}
		if len(got.Kvs) != to-from {
			return runner.CheckError{Err: fmt.Errorf("%d of the %d keys from %s exist", len(got.Kvs), to-from, podKey(from))}
		}
		for i, kv := range got.Kvs {
			if want := k.acknowledged[from+i]; kv.ModRevision != want.revision || !bytes.Equal(kv.Value, k.value(from+i, want.updates)) {
				return runner.CheckError{Err: fmt.Errorf("%s has revision %d, and not the value that was acknowledged at %d", kv.Key, kv.ModRevision, want.revision)}
			}
		}
		return nil
	})
}
