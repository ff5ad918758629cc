package pairs

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// spreading is the state of a trial in which a namespace is spread.
type spreading struct {
	tenant tenant
	kv     *client.Client
	jobs   []*spreadJob
	// early takes effect before the first job, and late only after the last. Both are then repeated.
	early, late func() error
	// hurried is the Unix time in milliseconds until which the load runs without pauses.
	hurried atomic.Int64
	// reconnect ends the isolation of the second router in a directed case.
	reconnect func()
}

// hurry makes requests meet the job's next step. A load that was always so fast would cost too much CPU.
func (s *spreading) hurry() { s.hurried.Store(time.Now().Add(hurryFor).UnixMilli()) }

func (s *spreading) resumeJobs() {
	for _, j := range s.jobs {
		j.resume()
	}
}

func (t *trial) addTenant() (err error) {
	s := t.spreading
	if err := t.await(stepTimeout, func() error { return t.miructl("namespace", "create", tenantName) }); err != nil {
		return err
	}
	if s.kv, err = t.openClient(t.router, tenantName); err != nil {
		return err
	}
	if err := t.await(stepTimeout, func() error { return s.tenant.write(s.kv, upTo(tenantKeys)...) }); err != nil {
		return err
	}
	s.early, s.late = s.tenant.repeatable(t.application), s.tenant.repeatable(t.application)
	t.runTenant(s.kv)
	return t.await(stepTimeout, s.early)
}

func (t *trial) openClient(router *host, namespace string) (kv *client.Client, err error) {
	token, err := os.ReadFile(t.tokenFile())
	if err != nil {
		return nil, err
	}
	err = t.await(stepTimeout, func() (err error) {
		kv, err = client.Open(dial.NewContext(t.ctx, t.site.Dial()), router.Addr(), client.Options{Token: string(token), Namespace: namespace})
		return err
	})
	if err == nil {
		t.background.Go(func() {
			<-t.ctx.Done()
			_ = kv.Close()
		})
	}
	return kv, err
}

func (t *trial) runTenant(kv *client.Client) {
	s := t.spreading
	t.background.Go(func() {
		for last := time.Now(); t.ctx.Err() == nil; time.Sleep(tenantInterval) { // paces the load
			if time.Since(last) > applicationInterval || time.Now().UnixMilli() < s.hurried.Load() {
				_ = s.tenant.step(kv) // faults make calls fail
				last = time.Now()
			}
		}
	})
}

// spreadUntil starts a job and holds it at a step. The next strike resumes it.
func spreadUntil(t *trial, step string) error {
	return t.await(stepTimeout, t.startSpreadJob(step).hasReached)
}

func spread(t *trial, _ *host) error {
	if t.strikes == 1 {
		return spreadUntil(t, pick(t, spreadSteps()...))
	}
	var j *spreadJob
	t.request(func() error {
		if j != nil && (j.reached.Load() || j.succeeded.Load()) {
			return nil
		}
		if j == nil || j.ended.Load() {
			j = t.startSpreadJob(spreadSteps()[0])
			j.resume()
		}
		return j.hasReached()
	})
	return nil
}

// auditTenant fails unless the namespace serves, and counts its losses.
func (t *trial) auditTenant() error {
	if t.spreading == nil {
		return nil
	}
	lost, err := t.spreading.tenant.audit(t.spreading.kv)
	if len(lost) > 0 {
		t.logf("reads of the namespace have missed %s", lost)
	}
	t.outcome.Lost = max(t.outcome.Lost, len(lost))
	return err
}

func (t *trial) awaitTenant(limit time.Duration) error {
	return t.await(limit, func() error {
		err := t.auditTenant()
		if errors.As(err, new(Violation)) {
			return launch.Fatal(err)
		}
		return err
	})
}

func (t *trial) awaitSpreadJobs() error {
	for _, j := range t.spreading.jobs {
		if err := t.await(stuckAfter, j.hasEnded); err != nil {
			return err
		}
	}
	return nil
}

// finishSpreading checks that one more run at most leaves the namespace spread and whole, once the cluster has settled.
func (t *trial) finishSpreading() error {
	s := t.spreading
	if s == nil {
		return nil
	}
	err := t.awaitSpreadJobs()
	if err == nil && t.isSpread() != nil {
		t.outcome.note(spreadAgain)
		t.startSpreadJob("").resume()
		err = inOrder(t.awaitSpreadJobs, t.isSpread)
	}
	if err == nil {
		// A long trial or a wrong clock ends the sessions, and the writes are then refused.
		t.logf("old writes are repeated: %v", errors.Join(s.early(), s.late(), s.late()))
		err = t.awaitTenant(stepTimeout)
	}
	if err != nil {
		return Violation(fmt.Sprint("the cluster has settled, but ", err))
	}
	return nil
}

func (t *trial) isSpread() error {
	policy, err := t.load.pd.GetAccess(t.ctx)
	if err != nil {
		return err
	}
	if n := access.Find(policy.Namespaces, tenantName); !n.GetSpread() || n.Spreading != nil {
		return fmt.Errorf("the namespace is %v", n)
	}
	kv, err := t.openClient(t.router, "")
	if err != nil {
		return err
	}
	// The gate would refuse a scan of the old prefix alone.
	for record, err := range kv.Scan(t.ctx, client.Range{Start: keyspace.Namespace{Name: tenantName}.Prefix(), KeysOnly: true, Loose: true}) {
		return errors.Join(err, fmt.Errorf("the old key %s is left", record.Key))
	}
	return nil
}
