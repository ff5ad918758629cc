package pairs

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// directedCases interrupt the spreading of a namespace at each of its steps, while a second router serves that
// namespace without a placement driver.
func directedCases(seed uint64) (all []Case) {
	power := kind{name: "power-loss-all", strike: cutPowerOfSpreading}
	for _, step := range spreadSteps() {
		at := kind{name: "spread-" + strings.ReplaceAll(step, " ", "-"), countsAs: []string{"spread"}, spreads: true}
		at.strike = func(t *trial, _ *host) error { return spreadWithIsolatedRouter(t, step) }
		// Only with weaker durability can a shard lose a part of the copy (G6).
		unsynced := kind{name: "unsynced-" + at.name, countsAs: []string{"spread", "durability"}, spreads: true}
		unsynced.strike = func(t *trial, h *host) error {
			if err := cmp.Or(weakenDurability(t, h), t.await(stepTimeout, t.accepted)); err != nil {
				return err
			}
			t.pass(shortFault)
			return at.strike(t, h)
		}
		all = append(all, Case{at, kind{name: "job-killed", strike: killSpreadJob}, seed}, Case{at, power, seed}, Case{unsynced, power, seed})
	}
	return all
}

func spreadWithIsolatedRouter(t *trial, step string) error {
	h, err := t.newRouter()
	if err != nil {
		return err
	}
	kv, err := t.openClient(h, tenantName)
	if err != nil {
		return err
	}
	s := t.spreading
	t.pass(healthInterval)
	s.reconnect = h.Machine.(Simulated).Begin(NoDrivers)
	if err := s.tenant.step(kv); err != nil {
		return fmt.Errorf("a router without a driver does not serve: %w", err)
	}
	t.runTenant(kv)
	// A write that waits at the gate must not keep this router from reading.
	t.background.Go(func() {
		for i := 0; t.ctx.Err() == nil; i++ {
			_ = s.tenant.read(kv, i%tenantHotKeys)
			time.Sleep(writeInterval) // paces the load
		}
	})
	if step == "deleted" {
		// The old keys stay until all routers know of the commit (G10).
		if err := spreadUntil(t, "moved"); err != nil {
			return err
		}
		s.jobs[0].kill()
		s.reconnect()
		s.reconnect = nil
	}
	return spreadUntil(t, step)
}

func killSpreadJob(t *trial, _ *host) error {
	for _, j := range t.spreading.jobs {
		j.kill()
	}
	return t.outlastIsolation(servesWithoutJob)
}

// cutPowerOfSpreading spares the job and the isolated router, so both act on what they knew before.
func cutPowerOfSpreading(t *trial, _ *host) error {
	if err := t.cutPower(t.hosts()...); err != nil {
		return err
	}
	t.pass(pick(t, 0, shortFault))
	t.endFaults()
	return t.outlastIsolation(patience)
}

// outlastIsolation checks that the namespace serves within the limit, without a command. The second router stays
// isolated until the new prefix has served for a while.
func (t *trial) outlastIsolation(limit time.Duration) error {
	began := time.Now()
	if err := t.awaitTenant(limit); err != nil || time.Since(began) > limit {
		return Violation(fmt.Sprintf("the namespace does not serve rightly within %v: %v", limit, err))
	}
	t.logf("the namespace serves after %v", time.Since(began))
	s := t.spreading
	if s.reconnect == nil {
		return nil
	}
	defer s.reconnect()
	if err := t.awaitSpreadJobs(); err != nil {
		return err
	}
	if t.isSpread() == nil {
		return Violation("the old keys were deleted while a router could still watch them")
	}
	t.outcome.note(spreadAgain)
	defer s.resumeJobs()
	err := spreadUntil(t, "moved")
	t.pass(shortFault)
	return cmp.Or(err, s.early(), s.late(), s.late())
}
