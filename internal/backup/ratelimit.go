package backup

import (
	"context"

	"golang.org/x/time/rate"
)

// paceBurst is how much may go at once: little, so that a rate holds from the
// first second on.
const paceBurst = 64 << 10

// rateLimiter bounds bytes per second.
type rateLimiter struct{ limit *rate.Limiter } // nil: no bound

func newRateLimiter(bytesPerSecond uint64) *rateLimiter {
	if bytesPerSecond == 0 {
		return &rateLimiter{}
	}
	return &rateLimiter{rate.NewLimiter(rate.Limit(bytesPerSecond), paceBurst)}
}

func (p *rateLimiter) wait(ctx context.Context, n int64) error {
	for ; p.limit != nil && n > 0; n -= paceBurst {
		if err := p.limit.WaitN(ctx, int(min(n, paceBurst))); err != nil {
			return err
		}
	}
	return nil
}
