package watchdog

import "github.com/miruvor/miruvor/internal/disk/stuckio"

// cpuWatch keeps the disk from getting the blame for work that computes, or waits for a core. It asks the kernel at most
// once in a check, and only while some step is late. The watchdog's goroutine owns this type.
type cpuWatch struct {
	enabled  bool
	activity stuckio.Activity
	// asked says that "computes" is the answer for the current check.
	asked, computes bool
}

func (c *cpuWatch) beginCheck() {
	if !c.asked {
		c.activity = stuckio.Activity{} // The waits that it remembers are too old for a comparison.
	}
	c.asked = false
}

func (c *cpuWatch) isToBlame() bool {
	if c.enabled && !c.asked {
		c.asked, c.computes = true, c.activity.OnlyComputes()
	}
	return c.computes
}
