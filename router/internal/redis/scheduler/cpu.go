package scheduler

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/work"
)

// cpu hands out slices of CPU time to long-running jobs (X27). The type is safe for concurrent use.
//
// At most maxSlices such jobs compute at the same time, which leaves a quarter of the cores to other commands.
// Namespaces take turns, and so do the users within one. Among the jobs of one user, the job that has computed least goes
// first, so an endless script does not delay the user's shorter ones.
//
// A router with a single core cannot set cores aside. Instead, each slice is followed by a pause of a third of its
// length, in which Go polls the network and runs other goroutines.
//
// Invariant: a user is in cpu.users exactly while one of its jobs waits for a slice.
type cpu struct {
	maxSlices int
	// singleCore is true if the router has only one core.
	singleCore bool

	// mu guards the fields below, and User.waiting of every user.
	mu sync.Mutex
	// slicesInUse counts the slices that jobs currently hold. On a single core, a slice is followed by a pause for
	// other goroutines, and stays counted until that pause ends.
	slicesInUse int
	// users holds the users whose jobs are waiting for CPU time.
	users work.Queue[*User]
	// sincePause is how much CPU time jobs have been given since they last paused to let other goroutines run. Only a
	// router with one core makes such pauses.
	sincePause time.Duration
}

// permitsPerUser returns how many long-running jobs one user may have at once. The result exceeds the number of jobs
// that can use the CPU at once. The extra jobs keep the cores busy while others wait for reads.
func (c *cpu) permitsPerUser() int { return max(8, 2*c.maxSlices) }

// acquire waits until a job gets a slice. It returns false if the given channel is closed or the job is cancelled
// first.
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

// acquireOrEnqueue gives a job a slice of CPU time if one is free. Otherwise it adds the job to its user's waiting
// jobs.
func (c *cpu) acquireOrEnqueue(p *Pacer) (acquired bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slicesInUse < c.maxSlices {
		c.slicesInUse++
		return true
	}
	p.granted = make(chan struct{})
	if len(p.user.waiting) == 0 {
		c.users.Push(p.user.tenant, p.user)
	}
	p.user.waiting = append(p.user.waiting, p)
	return false
}

// withdraw ends a job's wait for a slice. It returns false if the job has been granted a slice meanwhile.
func (c *cpu) withdraw(p *Pacer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(p.user.waiting, p) {
		return false
	}
	p.user.dequeue(p)
	if len(p.user.waiting) == 0 {
		c.users.Remove(func(u *User) bool { return u == p.user })
	}
	return true
}

// The caller holds cpu.mu.
func (u *User) dequeue(p *Pacer) {
	u.waiting = slices.DeleteFunc(u.waiting, func(other *Pacer) bool { return other == p })
}

// release ends a slice, which a job has held for the given duration.
func (c *cpu) release(held time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sincePause += held
	if !c.singleCore || c.sincePause < sliceTime {
		c.grantNext()
		return
	}
	time.AfterFunc(min(c.sincePause/3, maxIdleTime), func() {
		runtime.Gosched() // Let the other runnable goroutines go before the next job.
		c.mu.Lock()
		defer c.mu.Unlock()
		c.grantNext()
	})
	c.sincePause = 0
}

// grantNext passes a released slice to the next waiting job, or frees the slice if no job waits. The caller holds c.mu.
func (c *cpu) grantNext() {
	u, tenant, ok := c.users.Pop(nil)
	if !ok {
		c.slicesInUse--
		return
	}
	c.users.Charge(tenant, sliceWork)
	next := slices.MinFunc(u.waiting, func(a, b *Pacer) int { return cmp.Compare(a.computed, b.computed) })
	u.dequeue(next)
	if len(u.waiting) > 0 {
		c.users.Push(tenant, u)
	}
	close(next.granted)
}
