package coord

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// Register writes a key that lives as long as the claim, so at most a TTL longer than the process.
// The value is stored unchanged, for readers in any language.
//
// The claim is not exclusive. Register replaces the key, so that a restarted process need not wait
// for the expiry of its predecessor's. The earlier claim is lost at its next renewal.
func Register(ctx context.Context, kv *client.Client, key string, value []byte, o Options) (*Claim, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	writing, cancel := context.WithTimeout(ctx, o.validity()/2)
	defer cancel()
	claim := &Claim{kv: kv, key: []byte(key), options: o}
	sent := time.Now()
	w, err := kv.Put(writing, claim.key, value, client.TTL(o.TTL))
	if err != nil {
		return nil, fmt.Errorf("coord: register %q: %w", key, err)
	}
	claim.begin(ctx, sent, w.Version)
	return claim, nil
}

// StayRegistered keeps a key registered until ctx ends, and then removes it. Whenever the claim is
// lost, it calls lost, which may be nil, and registers again as soon as it can. If another process
// has replaced the key, it waits until that one's key is gone.
//
// It returns the result of the removal, or a refusal that will not pass, such as PERMISSION_DENIED.
func StayRegistered(ctx context.Context, kv *client.Client, key string, value []byte, o Options, lost func(error)) error {
	for {
		claim, err := Register(ctx, kv, key, value, o)
		if err == nil {
			select {
			case <-ctx.Done():
				return releaseLate(ctx, claim)
			case <-claim.Context().Done():
			}
			if lost != nil {
				lost(claim.Err())
			}
			if errors.Is(claim.Err(), errReplaced) {
				err = awaitRemoval(ctx, kv, claim.key)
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

// releaseLate releases a claim although ctx has ended.
func releaseLate(ctx context.Context, claim *Claim) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return claim.Release(ctx)
}

func awaitRemoval(ctx context.Context, kv *client.Client, key []byte) error {
	for _, err := range removals(ctx, kv, key) {
		return err
	}
	return nil
}

// Members yields the keys with a prefix and their values, at first and after each change, until
// ctx ends. Renewals are no changes. Each map is the caller's, but its values must not be modified.
//
// It outlasts outages, during which the last map stays the newest. While it catches up, a new value
// above 32 bytes may show only with its renewal. An error ends the iteration.
func Members(ctx context.Context, kv *client.Client, prefix string) iter.Seq2[map[string][]byte, error] {
	return states(ctx, kv, client.Watch{Prefix: []byte(prefix)})
}
