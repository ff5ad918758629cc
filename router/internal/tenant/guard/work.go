package guard

import "time"

// ChargeWork makes an expensive request use up more of the caller's rate quotas. "work" is the request's cost, as
// reported by a store. ChargeWork never blocks or refuses.
func (c *Caller) ChargeWork(work int) { c.chargeUnits(work / unitWork) }

// ChargeTime makes an expensive call, such as a script, use up more of the caller's rate quotas. The argument is the
// time that the router has spent computing. ChargeTime never blocks or refuses.
func (c *Caller) ChargeTime(computed time.Duration) { c.chargeUnits(int(computed / unitTime)) }

func (c *Caller) chargeUnits(units int) {
	if units > 0 {
		c.ChargeMore(units, units*unitBytes)
	}
}
