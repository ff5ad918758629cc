package guard

import "time"

// ChargeWork charges the work that a store has reported for an admitted call. It does not block.
func (c *Caller) ChargeWork(work int) { c.chargeUnits(work / unitWork) }

// ChargeTime charges the time for which this router has computed for an admitted call, such as a
// script. It does not block.
func (c *Caller) ChargeTime(computed time.Duration) { c.chargeUnits(int(computed / unitTime)) }

func (c *Caller) chargeUnits(units int) {
	if units > 0 {
		c.ChargeMore(units, units*unitBytes)
	}
}
