package chaos

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

const (
	expiringEvery      = 200 * time.Millisecond
	expiringValueBytes = 1 << 10
	// expirySlack is the tolerance for the time at which a key expires, because a store may be starved of CPU.
	expirySlack = 5 * time.Second
)

// expiringKeys writes keys with a TTL. It reads each key before and after its expiry, and then stops tracking it.
type expiringKeys struct {
	kv  *client.Client
	ttl time.Duration

	written, expired int
	pending          []verdict.Lifetime // the keys whose expiry has yet to be checked, oldest first
	violation        error              // the first violation found
}

func (k *expiringKeys) step(ctx context.Context) {
	k.write(ctx)
	k.read(ctx, k.pending[len(k.pending)*2/3])
	for len(k.pending) > 0 && time.Since(k.pending[0].Removed) > expiringEvery {
		if k.read(ctx, k.pending[0]) {
			k.expired++
		}
		k.pending = k.pending[1:]
	}
}

func (k *expiringKeys) write(ctx context.Context) {
	k.written++
	now := time.Now()
	expiry := now.Add(k.ttl)
	life := verdict.Lifetime{Name: fmt.Sprint("ttl/", k.written), Creating: now, Removing: expiry.Add(-expirySlack), Removed: expiry.Add(expirySlack)}
	if _, err := k.kv.Put(ctx, []byte(life.Name), make([]byte, expiringValueBytes), client.ExpireAt(expiry)); err == nil {
		life.Created = time.Now()
	}
	k.pending = append(k.pending, life)
}

// read gets a key, and records a violation if the key has expired too early or too late. The key may expire during
// the call, so the result only has to be correct for either the call's start or its end.
func (k *expiringKeys) read(ctx context.Context, life verdict.Lifetime) (answered bool) {
	began := time.Now()
	_, found, err := k.kv.Get(ctx, []byte(life.Name))
	if err != nil {
		return false
	}
	if err := life.Check(began, found); err != nil && life.Check(time.Now(), found) != nil && k.violation == nil {
		k.violation = Found{"wrong expiry: " + err.Error()}
	}
	return true
}
