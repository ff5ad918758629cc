package optimistic

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"time"
)

// cpu gives slices to the runs that compute for long (X27).
//
// Go's scheduler treats all goroutines alike and lets each run for 10 ms, so a few endless scripts would
// delay every step of every other command. Here they share three quarters of the cores. Users
// alternate. Of a user's runs the one that has computed least goes first, so an endless one holds up none.
type cpu struct {
	slots int
	// rests is set if there is only one core. Each slice is then followed by a pause of a third of its
	// length, in which Go polls the network.
	rests bool

	mu       sync.Mutex
	taken    int
	users    []*user       // that have waiting runs, the next one first
	unrested time.Duration // of slices since the last pause
}

func (c *cpu) setCores(cores int) {
	c.slots = max(1, cores*3/4)
	c.rests = cores == 1
}

// longRunsPerUser keeps the slots busy while some runs wait for reads.
func (c *cpu) longRunsPerUser() int { return max(8, 2*c.slots) }

// take waits for a slice. It returns false without one if either channel is closed.
func (c *cpu) take(p *pacer, stop <-chan struct{}) bool {
	if !c.takeOrQueue(p) {
		select {
		case <-p.granted:
		case <-p.done:
			return !c.withdraw(p)
		case <-stop:
			return !c.withdraw(p)
		}
	}
	return true
}

func (c *cpu) takeOrQueue(p *pacer) (taken bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.taken < c.slots {
		c.taken++
		return true
	}
	p.granted = make(chan struct{})
	if len(p.user.waiting) == 0 {
		c.users = append(c.users, p.user)
	}
	p.user.waiting = append(p.user.waiting, p)
	return false
}

// withdraw takes a run out of the queue. It returns false if the run has got its slice meanwhile.
func (c *cpu) withdraw(p *pacer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(p.user.waiting, p) {
		return false
	}
	c.remove(p)
	return true
}

func (c *cpu) remove(p *pacer) {
	u := p.user
	u.waiting = slices.DeleteFunc(u.waiting, func(other *pacer) bool { return other == p })
	if len(u.waiting) == 0 {
		c.users = slices.DeleteFunc(c.users, func(other *user) bool { return other == u })
	}
}

// leave ends a user's slice.
func (c *cpu) leave(u *user, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.users, u); i >= 0 {
		c.users = append(slices.Delete(c.users, i, i+1), u)
	}
	c.unrested += took
	if !c.rests || c.unrested < sliceTime {
		c.passOn()
		return
	}
	time.AfterFunc(min(c.unrested/3, maxRest), func() {
		runtime.Gosched() // the goroutines that are ready go first
		c.mu.Lock()
		defer c.mu.Unlock()
		c.passOn()
	})
	c.unrested = 0
}

// passOn gives a slot to the next run, or frees it. It needs c.mu.
func (c *cpu) passOn() {
	if len(c.users) == 0 {
		c.taken--
		return
	}
	u := c.users[0]
	c.users = append(slices.Delete(c.users, 0, 1), u)
	next := slices.MinFunc(u.waiting, func(a, b *pacer) int { return cmp.Compare(a.used, b.used) })
	c.remove(next)
	close(next.granted)
}
