// Package scheduler shares a router between the scripts of its users (X27).
//
// Go's scheduler treats all goroutines alike and lets each run for 10 ms. A few endless scripts would
// therefore delay every step of every other command. This package puts four limits in their way:
//
//  1. Admission bounds the jobs that wait or run. A job is a script, or another command that runs as an
//     optimistic transaction.
//  2. A run, which is one execution of a job's function, needs a run slot. That bounds the Lua interpreters
//     in memory.
//  3. A run that has computed for longAfter is a long run, and needs one of its user's long-run permits.
//  4. A long run computes only during time slices, which together take three quarters of the cores.
//
// A single user cannot exhaust the first two limits. Most scripts end before the last two apply.
//
// Scheduling is cooperative: a function must call Pacer.Pace while it computes. The package runs no function
// itself and knows nothing of keys or transactions, so it must not import package optimistic. The Scheduler
// owns the users and the time slices, and the goroutine of a run owns its Pacer.
//
//	to change                                   edit
//	any limit or time                           limits.go
//	admission and run slots                     scheduler.go
//	when a run is long, and what it is charged  pacer.go
//	which run gets the next time slice          cpu.go
package scheduler

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Scheduler admits jobs and decides when they may run. It is safe for concurrent use.
//
// The caller takes each job through these steps:
//
//  1. Admit counts the job.
//  2. Before each execution of the job, Start waits for a run slot and returns a Pacer. Run slots limit how many jobs
//     execute at once. Pacer.End frees the slot.
//  3. Dismiss ends the job, even if Admit has refused it.
//
// A job always acquires resources in this order: a run slot of its user, a run slot of the router, a permit to run
// for long, and a slice of CPU time. It never holds a slice while it waits for anything else.
type Scheduler struct {
	// jobs counts the jobs between Admit and Dismiss.
	jobs atomic.Int64
	// account counts the jobs towards the router's overall memory limit. It is nil if there is no such limit.
	account *budget.Account
	// runSlots is a semaphore that limits how many jobs run at once on this router.
	runSlots chan struct{}
	cpu      cpu

	// mu guards Scheduler.users, and User.jobs of every user.
	mu sync.Mutex
	// users holds every user that has a job, and some idle ones.
	users map[userID]*User
}

// userID tells apart the clients of different namespaces, which all have the same name while authentication is off.
type userID struct {
	namespace uint64
	name      string
}

// User is the state that all jobs of one user share.
type User struct {
	userID

	tenant work.Tenant
	// jobs counts the user's jobs between Admit and Dismiss. Scheduler.mu guards it.
	jobs int
	// runSlots is a semaphore that limits how many of the user's jobs run at once.
	runSlots chan struct{}

	// permits is a semaphore that limits how many long-running jobs the user has at once.
	permits chan struct{}
	// progress shows waiting jobs that the user's long-running jobs are not stuck. The counter increases whenever a
	// long-running job succeeds. It also increases when the number of long-running jobs falls to zero.
	progress atomic.Int64
	// stalled is true if the user has the maximum number of long-running jobs, and none has succeeded within
	// maxStall. Further long-running jobs of the user then fail at once instead of waiting.
	stalled atomic.Bool
	// waiting holds the user's jobs that wait for a slice of CPU time. cpu.mu guards it.
	waiting []*Pacer
}

// New returns a Scheduler for a router that may use the given number of cores.
func New(cores int) *Scheduler {
	return &Scheduler{
		runSlots: make(chan struct{}, maxRunning),
		cpu:      cpu{maxSlices: max(1, cores*3/4), singleCore: cores == 1},
		users:    map[userID]*User{},
	}
}

// Join makes the Scheduler's jobs count towards the router's overall memory limit. The Scheduler reports their number
// through the given budget.Account. Pass nil if there is no overall limit. Call Join before the first job is
// admitted.
func (s *Scheduler) Join(a *budget.Account) *Scheduler {
	a.Track(&s.jobs, MaxJobs)
	s.account = a
	return s
}

// Admit counts a new job of a user in a namespace. It returns an error if the user or the router has too many jobs. Even
// after an error, the caller must pass the returned *User to Dismiss.
func (s *Scheduler) Admit(namespace uint64, name string) (*User, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := userID{namespace, name}
	u := s.users[id]
	if u == nil {
		u = &User{
			userID: id, tenant: work.Tenant{Namespace: uint32(namespace), User: work.UserSum(name)},
			runSlots: make(chan struct{}, maxUserRunning), permits: make(chan struct{}, s.cpu.permitsPerUser()),
		}
		s.users[id] = u
	}
	u.jobs++
	all := s.jobs.Add(1)
	switch {
	case u.jobs > maxUserJobs:
		return u, busy("%d scripts of user %q are waiting, this router's maximum: send less at once", maxUserJobs, u.name)
	case all > MaxJobs:
		return u, busy("%d scripts are waiting, this router's maximum: send less at once", MaxJobs)
	case !s.account.Allows(all + budget.Spare(int64(u.jobs))):
		return u, busy("%d scripts are waiting, and this router has no memory for more: send less at once, or raise --memory", all-1)
	}
	return u, nil
}

// Dismiss stops counting a job that Admit has counted.
func (s *Scheduler) Dismiss(u *User) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.jobs.Add(-1)
	u.jobs--
	if u.jobs == 0 && len(s.users) > maxIdleUsers {
		delete(s.users, u.userID)
	}
}

// Jobs returns the number of jobs that wait or run.
func (s *Scheduler) Jobs() int64 { return s.jobs.Load() }

// Crowded reports whether the number of running jobs exceeds half of the router's limit. A job that waits for
// something slow should then stop running, to make way for others.
func (s *Scheduler) Crowded() bool { return len(s.runSlots) > maxRunning/2 }

// Start waits until the limits on running jobs allow one more, and returns the Pacer for the job's run. It returns
// false if the deadline passes first. Otherwise the caller must call End on the Pacer.
//
// The Payer is charged for the time that the job computes, and may be nil. Closing the given channel cancels any wait
// in Pacer.Pace.
func (s *Scheduler) Start(u *User, payer Payer, done <-chan struct{}, deadline time.Time) (Pacer, bool) {
	if !acquire(u.runSlots, deadline) {
		return Pacer{}, false
	}
	if !acquire(s.runSlots, deadline) {
		<-u.runSlots
		return Pacer{}, false
	}
	return Pacer{scheduler: s, user: u, payer: payer, done: done, resumedAt: time.Now()}, true
}

func (s *Scheduler) freeRunSlot(u *User) {
	<-s.runSlots
	<-u.runSlots
}

// acquire adds an element to a semaphore, and returns false if the deadline passes first. It creates a timer
// only if it has to wait.
func acquire(semaphore chan struct{}, deadline time.Time) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	default:
	}
	select {
	case semaphore <- struct{}{}:
		return true
	case <-time.After(time.Until(deadline)):
		return false
	}
}

func busy(format string, args ...any) error {
	return kvpb.Errorf(kvpb.Reason_REASON_BUSY, format, args...)
}
