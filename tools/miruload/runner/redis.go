package runner

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// RedisOptions describe a pool that never retries and sends no commands of its own.
func RedisOptions(addr string, connections int) *redis.Options {
	return &redis.Options{
		Addr: addr, PoolSize: connections, MaxRetries: -1, ReadTimeout: time.Minute, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// CheckSum fails unless some counters add up to want. A missing key counts as 0.
func CheckSum(ctx context.Context, c *redis.Client, keys []string, want int) error {
	values, err := c.MGet(ctx, keys...).Result()
	if err != nil {
		return err
	}
	sum := 0
	for _, value := range values {
		n, _ := strconv.Atoi(fmt.Sprint(value))
		sum += n
	}
	if sum != want {
		return fmt.Errorf("safety violation: the counters add up to %d, want %d", sum, want)
	}
	return nil
}
