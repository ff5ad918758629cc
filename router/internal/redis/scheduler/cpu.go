package scheduler

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"time"
)

// cpu hands out time slices to long runs (X27). It is safe for concurrent use.
//
// At most maxSlices runs compute at the same time, which leaves a quarter of the cores to other commands.
// Users take turns. Among the runs of one user, the run that has computed least goes first, so an endless
// script does not delay the user's shorter ones.
//
// A single core cannot be divided like that. There, each slice is followed by a pause of a third of its
// length, in which Go polls the network and runs other goroutines.
//
// Invariant: a user is in the list users exactly while it has a waiting run.
type cpu struct {
	// maxSlices is how many runs may hold a time slice at the same time.
	maxSlices int
	// singleCore is true if the router has only one core, so that time slices need pauses between them.
	singleCore bool

	// mu guards the fields below, and the field waiting of each User.
	mu sync.Mutex
	// slicesInUse counts the time slices that runs hold. A slice also counts during the pause that follows it.
	slicesInUse int
	// users holds the users that have waiting runs. The first one gets the next time slice.
	users []*User
	// sincePause is the total length of the time slices since the last pause.
	sincePause time.Duration
}

// permitsPerUser returns how many long runs one user may have. The number is large enough to keep all time slices in
// use while some of the runs wait for reads.
func (c *cpu) permitsPerUser() int { return max(8, 2*c.maxSlices) }

// acquire waits for a time slice. It returns false, without a slice, if the given channel is closed or the run is
// cancelled.
func (c *cpu) acquire(p *Pacer, stop <-chan struct{}) bool {
	if c.acquireOrEnqueue(p) {
		return true
	}
	select {
	case <-p.granted:
		return true
	case <-p.done:
		return !c.withdraw(p)
	case <-stop:
		return !c.withdraw(p)
	}
}

// acquireOrEnqueue takes a time slice if one is free. Otherwise it adds the run to its user's waiting runs.
func (c *cpu) acquireOrEnqueue(p *Pacer) (acquired bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slicesInUse < c.maxSlices {
		c.slicesInUse++
		return true
	}
	p.granted = make(chan struct{})
	if len(p.user.waiting) == 0 {
		c.users = append(c.users, p.user)
	}
	p.user.waiting = append(p.user.waiting, p)
	return false
}

// withdraw ends a run's wait for a time slice. It returns false if the run has been granted a slice meanwhile.
func (c *cpu) withdraw(p *Pacer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(p.user.waiting, p) {
		return false
	}
	c.dequeue(p)
	return true
}

// dequeue removes a run from its user's waiting runs. The caller holds c.mu.
func (c *cpu) dequeue(p *Pacer) {
	u := p.user
	u.waiting = slices.DeleteFunc(u.waiting, func(other *Pacer) bool { return other == p })
	if len(u.waiting) == 0 {
		c.users = slices.DeleteFunc(c.users, func(other *User) bool { return other == u })
	}
}

// release ends a time slice that a run of the user has held for the given time. The user moves to the end of
// the waiting users.
func (c *cpu) release(u *User, held time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.users, u); i >= 0 {
		c.users = append(slices.Delete(c.users, i, i+1), u)
	}
	c.sincePause += held
	if !c.singleCore || c.sincePause < sliceTime {
		c.grantNext()
		return
	}
	time.AfterFunc(min(c.sincePause/3, maxIdleTime), func() {
		runtime.Gosched() // Other goroutines that are ready run first.
		c.mu.Lock()
		defer c.mu.Unlock()
		c.grantNext()
	})
	c.sincePause = 0
}

// grantNext passes a released time slice to the next waiting run, or frees it if no run waits. The caller holds c.mu.
func (c *cpu) grantNext() {
	if len(c.users) == 0 {
		c.slicesInUse--
		return
	}
	u := c.users[0]
	c.users = append(slices.Delete(c.users, 0, 1), u)
	next := slices.MinFunc(u.waiting, func(a, b *Pacer) int { return cmp.Compare(a.computed, b.computed) })
	c.dequeue(next)
	close(next.granted)
}
