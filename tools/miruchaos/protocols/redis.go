package protocols

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/tools/internal/history"
)

const redisName = "redis"

// redisClient sends the workload's calls over the Redis protocol. It never retries a command, so after a broken
// connection the command's outcome is unknown.
type redisClient struct{ client *redis.Client }

// redisCallers bounds the connection pool: each call in flight uses one connection.
const redisCallers = 64

func openRedis(addr string) Client { return redisClient{redis.NewClient(redisOptions(addr))} }

func redisOptions(addr string) *redis.Options {
	logging.Disable() // go-redis would log each failed dial, and routers are killed on purpose
	return &redis.Options{
		Addr: addr, PoolSize: redisCallers,
		Dialer: dialRedis, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true,
		DisableIdentity: true, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// dialRedis connects to a router. It marks a failure as a refusal, because nothing was sent.
func dialRedis(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTakes}).DialContext(ctx, network, addr)
	if err != nil {
		return nil, refused{err}
	}
	return conn, nil
}

const dialTakes = time.Second

func (d redisClient) Name() string { return redisName }

// Can reports whether this client supports a kind of call. It supports all kinds except Swap.
func (d redisClient) Can(c history.Call) bool { return c != history.Swap }

func (d redisClient) Close() error { return d.client.Close() }

func (d redisClient) Ask(ctx context.Context, in history.Input) (history.Output, error) {
	out, err := d.ask(ctx, in)
	switch {
	case errors.Is(err, redis.Nil):
		return history.Output{}, nil // nothing was there, or the condition did not hold
	case surelyNotDone(err):
		err = refused{err}
	}
	return out, err
}

func (d redisClient) ask(ctx context.Context, in history.Input) (history.Output, error) {
	value := number(in.Value)
	switch in.Call {
	case history.Read:
		return found(d.client.Get(ctx, in.Key))
	case history.Exchange:
		return found(d.client.SetArgs(ctx, in.Key, value, redis.SetArgs{Get: true}))
	case history.Take:
		return found(d.client.GetDel(ctx, in.Key))
	case history.Delete:
		n, err := d.client.Del(ctx, in.Key).Result()
		return history.Output{Held: n == 1}, err
	case history.Increment:
		sum, err := d.client.IncrBy(ctx, in.Key, in.Value).Result()
		return history.Output{Held: true, Value: sum}, err
	case history.Put, history.Create, history.Replace, history.Swap: // handled after the switch
	}
	args := redis.SetArgs{Mode: map[history.Call]string{history.Create: "NX", history.Replace: "XX"}[in.Call]}
	err := d.client.SetArgs(ctx, in.Key, value, args).Err()
	return history.Output{Held: true}, err
}

func found(cmd interface{ Bytes() ([]byte, error) }) (history.Output, error) {
	value, err := cmd.Bytes()
	if err != nil {
		return history.Output{}, err
	}
	return shown(value, 0)
}

// surelyNotDone reports whether err is a Redis error reply that guarantees that the command had no effect. See
// docs/reference/redis.md.
func surelyNotDone(err error) bool {
	var answer redis.Error
	if !errors.As(err, &answer) {
		return false
	}
	word, _, _ := strings.Cut(answer.Error(), " ")
	switch word {
	case "TRYAGAIN", "CLUSTERDOWN", "LOADING", "CROSSSLOT", "EXECABORT":
		return true
	}
	return false
}
