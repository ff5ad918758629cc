package coord

import (
	"cmp"
	"fmt"
	"time"
)

// Options configures a claim. The zero value selects the defaults.
type Options struct {
	// TTL is how long a claim's key lives after its last renewal. If the holder dies, other processes wait at most
	// this long. With the default of 10 s, a claim survives a Raft election or the failure of a router.
	TTL time.Duration
	// Margin is a safety gap between two holders of a key. If renewals fail, the holder's claim ends this long before
	// the key expires. The margin must cover the clock skew between stores, and the time that the holder needs to
	// stop its work. The default is one second plus a tenth of the TTL.
	Margin time.Duration
}

// clockSkew is how far a shard's time can jump when its leader changes. It is twice the default of --max-clock-skew,
// because the clocks of the old and the new leader may be off in opposite directions.
const clockSkew = time.Second

// minValidity is the lowest allowed value of Options.TTL - Options.Margin. That difference is how long a claim lasts
// without a renewal. With a lower value, renewals would run in a tight loop, and might not finish before the claim
// ends.
const minValidity = 100 * time.Millisecond

func (o Options) withDefaults() Options {
	o.TTL = cmp.Or(o.TTL, 10*time.Second)
	o.Margin = cmp.Or(o.Margin, clockSkew+o.TTL/10)
	return o
}

func (o Options) validate() error {
	if o.TTL < 0 || o.Margin < 0 || o.validity() < minValidity {
		return fmt.Errorf("coord: the TTL is %v and the margin %v: both must be positive, and the TTL at least %v longer", o.TTL, o.Margin, minValidity)
	}
	return nil
}

// validity returns how long a holder may rely on its claim after sending a successful write or renewal of the key.
func (o Options) validity() time.Duration { return o.TTL - o.Margin }

// renewAfter returns the time between two renewals of a claim's key. It is a quarter of the time for which the claim
// stays valid, so the other three quarters remain for the renewal and its retries.
func (o Options) renewAfter() time.Duration { return o.validity() / 4 }
