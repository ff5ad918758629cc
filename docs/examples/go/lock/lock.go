package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// acquire waits up to a minute for the lock, and returns its version. Each holder gets a higher
// version than those before it.
//
// The client retries a put in its session, so the put takes effect once. After an error the lock
// may be taken nevertheless, and then it expires.
func acquire(ctx context.Context, kv *client.Client, key []byte, ttl time.Duration) (uint64, error) {
	owner := []byte(rand.Text())
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		put, err := kv.Put(ctx, key, owner, client.IfAbsent(), client.TTL(ttl))
		if err != nil {
			return 0, err
		}
		if put.Applied {
			return put.Version, nil
		}
		time.Sleep(100 * time.Millisecond) // coord.Mutex waits with a watch instead
	}
	return 0, fmt.Errorf("%s is still held after a minute", key)
}

// release removes the lock, unless it has expired and belongs to the next holder.
func release(ctx context.Context, kv *client.Client, key []byte, version uint64) error {
	_, err := kv.Delete(ctx, key, client.IfVersion(version))
	return err
}
