package guard

import (
	"time"

	"github.com/miruvor/miruvor/internal/work"
)

// ChargeWork counts a call's work, as stores have reported it in [work.Units], against the caller's rate quotas. Each
// full [work.Millisecond] is one more request. ChargeWork never blocks or refuses.
func (c *Caller) ChargeWork(units int) { c.chargeMilliseconds(units / int(work.Millisecond)) }

// ChargeTime is like [Caller.ChargeWork] for the time that the router has computed, as for a script.
func (c *Caller) ChargeTime(computed time.Duration) {
	c.chargeMilliseconds(int(computed.Milliseconds()))
}

func (c *Caller) chargeMilliseconds(n int) {
	if n > 0 {
		c.ChargeMore(n, n*bytesPerMillisecond)
	}
}
