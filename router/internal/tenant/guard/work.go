package guard

import "time"

// Work is charged in units, each as one further request of unitBytes. Every kind of quota of a rate
// thus bounds it. What is less than a unit is part of the request that causes it.
const (
	unitTime = time.Millisecond
	// unitWork is the work of a store (C11) that takes about unitTime.
	unitWork  = 64 << 10
	unitBytes = 1 << 10
)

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
