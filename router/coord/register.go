package coord

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// Register writes a key with a TTL, and renews it until the returned claim ends. If the process dies, the key expires
// within one TTL. The value is stored without any encoding, so clients in any language can read it.
//
// Unlike a lock, Register overwrites an existing key, so that a restarted process need not wait for its old key to
// expire. The key's previous holder loses its claim when it next tries to renew the key.
func Register(ctx context.Context, kv *client.Client, key string, value []byte, o Options) (*Claim, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	writing, cancel := context.WithTimeout(ctx, o.validity()/2)
	defer cancel()
	claim := &Claim{kv: kv, key: []byte(key), options: o}
	sent := time.Now()
	w, err := kv.Put(writing, claim.key, value, client.Lease(o.TTL))
	if err != nil {
		return nil, fmt.Errorf("coord: register %q: %w", key, err)
	}
	claim.value, claim.expiry = bytes.Clone(value), w.Expiry
	claim.begin(ctx, sent, w.Version)
	return claim, nil
}

// StayRegistered keeps a key registered until ctx ends, and then removes it. Whenever the registration is lost, it
// calls the optional callback and registers again as soon as it can. If another process has overwritten the key,
// StayRegistered first waits until the key is gone.
//
// It returns the error of the final removal, if any. It returns early on a permanent refusal such as
// PERMISSION_DENIED.
func StayRegistered(ctx context.Context, kv *client.Client, key string, value []byte, o Options, lost func(error)) error {
	for {
		claim, err := Register(ctx, kv, key, value, o)
		if err == nil {
			select {
			case <-ctx.Done():
				return claim.Release(ctx)
			case <-claim.Context().Done():
			}
			if lost != nil {
				lost(claim.Err())
			}
			if errors.Is(claim.Err(), errReplaced) {
				err = awaited{kv: kv, key: claim.key, ttl: claim.options.TTL}.awaitRemoval(ctx)
			}
		}
		if err != nil && !mayPass(err) && ctx.Err() == nil {
			return err
		}
		if !pause(ctx, retryPause()) {
			return nil
		}
	}
}
