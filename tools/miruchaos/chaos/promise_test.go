package chaos

import (
	"errors"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

func TestOnlyASucceedingProbeOfTransactionsPauses(t *testing.T) {
	p := &promise{outages: map[string]*verdict.Outage{}}
	for name := range probes {
		p.outages[name] = &verdict.Outage{Limit: time.Second}
	}
	attempt := func(result error) {
		t.Helper()
		if err := p.outages[transactionProbe].Attempt(time.Now(), time.Now(), result); err != nil {
			t.Fatal(err)
		}
	}

	attempt(errors.New("no leader"))
	resume := p.pauseTransactions()
	if p.isPaused(transactionProbe) {
		t.Error("the probe pauses during an outage")
	}
	attempt(nil)
	for name := range probes {
		if paused := p.isPaused(name); paused != (name == transactionProbe) {
			t.Errorf("the probe of %s is paused: %v", name, paused)
		}
	}
	resume()
	if p.isPaused(transactionProbe) {
		t.Error("the probe does not resume")
	}
}
