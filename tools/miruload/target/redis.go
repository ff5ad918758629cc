package target

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/internal/text/plural"
)

// redisKV is a client of any Redis-compatible server. Each concurrent call uses its own connection, because WAIT
// blocks all later commands on the same connection.
type redisKV struct {
	client *redis.Client
	wait   int
}

const (
	redisBatch = 256
	// redisWait is how long a write waits for replicas before it counts as
	// failed.
	redisWait = 5 * time.Second
)

func openRedis(ctx context.Context, o Options) (KV, error) {
	c := redis.NewClient(&redis.Options{
		// The first endpoint is the Redis master. Use no other, because replicas refuse writes and may serve stale
		// reads.
		Addr:     o.Endpoints[0],
		PoolSize: max(o.Callers, 1),
		Username: o.Login.User, Password: o.Login.Secret, TLSConfig: o.TLS,
		// Turn retries off, so that the load generator sees and counts every error.
		MaxRetries:               -1,
		ReadTimeout:              2 * redisWait,
		WriteTimeout:             redisWait,
		DisableIdentity:          true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	if err := checkRedis(ctx, c, o); err != nil {
		c.Close()
		return nil, err
	}
	return redisKV{c, o.WaitReplicas}, nil
}

// checkRedis checks the connection and the credentials. The Redis protocol cannot select a namespace, so it also checks
// that the connection has landed in the one that was asked for.
func checkRedis(ctx context.Context, c *redis.Client, o Options) error {
	if err := c.Get(ctx, string(o.probeKey())).Err(); err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	if o.Namespace == "" {
		return nil
	}
	info, err := c.Info(ctx, "miruvor").Result()
	if err == nil && !slices.Contains(strings.Fields(info), "namespace:"+o.Namespace) {
		return fmt.Errorf("%w %s: over the Redis protocol the credentials select the namespace: give --token-file with a token of it", errNamespace, o.Namespace)
	}
	return err
}

func (r redisKV) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	value, err := r.client.Get(ctx, string(key)).Bytes()
	if errors.Is(err, redis.Nil) {
		return nil, false, nil
	}
	return value, err == nil, err
}

// Put sends SET, and WAIT if configured, in one round trip.
func (r redisKV) Put(ctx context.Context, key, value []byte) error {
	return r.Fill(ctx, [][]byte{key}, [][]byte{value})
}

func (r redisKV) FillBatch() int { return redisBatch }

// Fill writes the keys. It waits for the replicas only once, after the last key.
func (r redisKV) Fill(ctx context.Context, keys, values [][]byte) error {
	if r.wait == 0 && len(keys) == 1 {
		return r.client.Set(ctx, string(keys[0]), values[0], 0).Err()
	}
	pipe := r.client.Pipeline()
	for i, key := range keys {
		pipe.Set(ctx, string(key), values[i], 0)
	}
	var replicas *redis.Cmd
	if r.wait > 0 {
		replicas = pipe.Do(ctx, "WAIT", r.wait, redisWait.Milliseconds())
	}
	if _, err := pipe.Exec(ctx); err != nil || r.wait == 0 {
		return err
	}
	if got, err := replicas.Int(); err != nil || got < r.wait {
		return errors.Join(unacknowledged{got, r.wait}, err)
	}
	return nil
}

// Scan always fails, because Redis cannot scan in key order.
func (r redisKV) Scan(context.Context, []byte, int) (records int, err error) {
	return 0, errors.New("the Redis protocol has no scan in key order")
}

// The error "unacknowledged" means that a write reached too few Redis replicas, according to the command WAIT.
type unacknowledged struct{ got, want int }

func (u unacknowledged) Error() string {
	return fmt.Sprintf("%d of %s acknowledged", u.got, plural.Of(u.want, "replica"))
}

func (r redisKV) Explain(err error) Failure {
	if denied(err) {
		return Failure{Refused: true, Denied: true, Reason: "refused " + err.Error()}
	}
	var answer redis.Error
	if errors.As(err, &answer) {
		return Failure{Reason: "unknown " + answer.Error()}
	}
	return Failure{Reason: "unknown: " + err.Error()}
}

func (r redisKV) Close() error { return r.client.Close() }
