package coord

import (
	"cmp"
	"fmt"
	"time"
)

// Options configures a claim. The zero value selects the defaults.
type Options struct {
	// TTL is how long the key outlives its last renewal. It is therefore the longest that others wait after a holder
	// dies. The default of 10 s lets a claim outlast a Raft election and a switch to another router.
	TTL time.Duration
	// Margin applies when a claim cannot be renewed: the claim ends this long before its key expires. The margin
	// covers the difference between the clocks of stores, and the time that the holder needs to stop. The default is
	// one second plus a tenth of the TTL.
	Margin time.Duration
}

// clockSkew is how far a shard's time can jump when its leader changes. The clocks of the old and the new leader
// may each differ from the cluster's median by the default of --max-clock-skew.
const clockSkew = time.Second

// minValidity is the least that the TTL minus the margin may be. It leaves time for a write, and keeps renewals from
// running in a tight loop.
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

// validity returns how long a claim lasts, counted from the moment when its last successful write was sent.
func (o Options) validity() time.Duration { return o.TTL - o.Margin }

// renewAfter returns the time between two renewals of a claim. It leaves three quarters of the claim's validity for a
// renewal and its retries.
func (o Options) renewAfter() time.Duration { return o.validity() / 4 }
