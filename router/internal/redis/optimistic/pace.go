package optimistic

import "time"

// pacer is the account of the time for which one run computes (X27). The goroutine of the run owns it.
//
// A short run needs nothing. A long one needs a place among its user's long runs, which it keeps, and
// then slices of the CPU. It holds no slice while it waits for anything else. While all of a user's places
// are taken, its short runs need slices too: they may be the beginnings of further endless ones.
type pacer struct {
	cpu   *cpu
	user  *user
	payer Payer           // may be nil
	done  <-chan struct{} // of the run's context

	since          time.Time     // when it last began to compute
	used           time.Duration // before that
	charged        time.Duration
	work           int // of its ops (C11), and paceWork for each Pace
	long, hasSlice bool
	granted        chan struct{}
}

// Pace is called by a function after about every tenth of a millisecond of its work. It may wait for a
// slice, but not after stop or the run's context has ended. An error ends the run.
func (tx *Tx) Pace(stop <-chan struct{}) error {
	p := &tx.pacer
	p.work += paceWork
	if p.mayGoOn() {
		return nil
	}
	p.pause()
	defer p.resume()
	if !p.long && p.used >= longAfter {
		if err := p.takePlace(stop); err != nil || !p.long {
			return err
		}
	}
	p.hasSlice = p.cpu.take(p, stop)
	return nil
}

// Blocked calls a function that waits for something other than the CPU.
func (tx *Tx) Blocked(wait func()) {
	tx.pacer.pause()
	defer tx.pacer.resume()
	wait()
}

func (p *pacer) mayGoOn() bool {
	computed := time.Since(p.since)
	if p.hasSlice {
		return computed < sliceTime
	}
	return p.used+computed < longAfter && len(p.user.long) < cap(p.user.long)
}

// pause gives up the slice, and charges the whole milliseconds so far.
func (p *pacer) pause() {
	computed := time.Since(p.since)
	p.used += computed
	if p.hasSlice {
		p.hasSlice = false
		p.cpu.leave(p.user, computed)
	}
	if due := (p.used - p.charged).Truncate(time.Millisecond); due > 0 && p.work >= chargedWork && p.payer != nil {
		p.payer.ChargeTime(due)
		p.charged += due
	}
}

func (p *pacer) resume() { p.since = time.Now() }

// takePlace waits as long as the user's long runs keep coming to their ends. Once a run has waited in
// vain, the next ones are refused at once.
func (p *pacer) takePlace(stop <-chan struct{}) error {
	u := p.user
	select {
	case u.long <- struct{}{}:
		p.long = true
		return nil
	default:
	}
	for !u.stalled.Load() {
		ended := u.ended.Load()
		select {
		case u.long <- struct{}{}:
			p.long = true
			return nil
		case <-stop:
			return nil
		case <-p.done:
			return nil
		case <-time.After(maxStall):
			u.stalled.Store(u.ended.Load() == ended)
		}
	}
	return busy("user %q has %d long scripts running on this router, its maximum, and they do not end; nothing was written: send less at once, or use SCRIPT KILL",
		u.name, cap(u.long))
}

// end follows the run, which has returned err.
func (p *pacer) end(err error) {
	if p.work < paceWork { // it has neither a slice nor a debt
		return
	}
	p.pause()
	if !p.long {
		return
	}
	u := p.user
	<-u.long
	if err == nil || len(u.long) == 0 {
		u.ended.Add(1)
		u.stalled.Store(false)
	}
}
