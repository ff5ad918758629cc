package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const siteKeys = 200

// deployInUse deploys a cluster in which the user ann has written keys to all shards.
func (s *site) deployInUse() {
	s.t.Helper()
	s.deploy()
	s.on(1, "miructl user add ann --role readwrite --generate-password >ann 2>/dev/null")
	s.on(1, fmt.Sprintf("seq -f 'k%%g\tv' %d >keys; miructl kv load keys --user ann --password-file ann", siteKeys))
}

// expectServesThrough checks that a machine's router has ann's keys, takes her writes, and refuses a wrong password.
func (s *site) expectServesThrough(machine int) {
	s.t.Helper()
	ann := fmt.Sprintf(" --endpoints %s:7400 --user ann --password-file ", addressOf(machine))
	s.on(1, "miructl kv verify keys"+ann+"ann && miructl kv load keys"+ann+"ann")
	if output, code := s.try(1, "echo a-wrong-password >wrong; miructl kv get k1"+ann+"wrong"); code != 3 {
		s.t.Errorf("a wrong password: exit code %d\n%s", code, output)
	}
}

// awaitQuiesced waits until a machine's store leads some of its 16 shards, and all of them are quiesced.
func (s *site) awaitQuiesced(machine int) {
	s.t.Helper()
	s.await(1, fmt.Sprintf(`miructl store ls | awk '$1 == %d && $6 > 0' | grep .`, machine))
	s.await(machine, `exec 3<>/dev/tcp/127.0.0.1/7611; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; grep -x 'miruvor_store_sleeping_replicas 16' <&3`)
}

func TestEndToEndTwoMachinesOfThreeAreLost(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := newSite(t)
	if s == nil {
		return
	}
	s.deployInUse()
	s.on(1, "systemctl stop miruvor-backup") // its requests would wake the leaders
	s.awaitQuiesced(1)
	s.destroy(2)
	s.destroy(3)

	r := s.runbook("disasters.md", "Two machines of three are lost")
	output, _ := r.next("miructl cluster health")
	expectText(t, output, "docs/operations/disasters.md#two-machines-of-three-are-lost")
	r.until("miructl shard recover")
	expectText(t, s.on(1, "miructl cluster status"), " 0 of 16 have a leader")
	s.await(1, "miructl cluster health | grep '16 shards, such as shard 1, have no leader'")
	s.on(1, "systemctl start miruvor-backup")

	r.next("miructl shard recover --all")
	commit := r.steps[0]
	if _, code := r.next("miructl shard recover --all"); code != 0 {
		t.Errorf("the recovery ends with the exit code %d", code)
	}
	s.expectServesThrough(1)
	expectText(t, s.on(1, commit.command), "0 need a forced recovery, and 16 have a leader")

	s.addMachine(12)
	s.addMachine(13)
	r.finish()
	health, _ := s.try(1, "miructl cluster health")
	t.Log(health)
	expectText(t, health, "shards 1-16 were recovered")

	// The redundancy is real: the new machines serve and manage the cluster without the survivor.
	s.destroy(1)
	eventually(t, time.Minute, "the new machines to serve", func() error {
		output, _ := s.try(12, "miructl cluster status; miructl kv scan --prefix k --format jsonl")
		if !strings.Contains(output, "16 of 16 have a leader") || strings.Count(output, `"value":"v"`) != siteKeys {
			return fmt.Errorf("%.2000s", output)
		}
		return nil
	})
}

func TestEndToEndTheRunbooksOfAPowerFailureAndADeadMachine(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := newSite(t)
	if s == nil {
		return
	}
	s.deployInUse()
	s.powerOff(1, 2, 3)
	for machine := 1; machine <= 3; machine++ {
		s.boot(machine)
	}
	s.runbook("disasters.md", "All machines lose power").finish()
	s.expectServesThrough(2)

	s.destroy(3)
	r := s.runbook("disasters.md", "A machine is dead")
	r.next("miructl cluster health")
	expectText(t, s.on(1, "miructl shard recover --all --dead 3 --commit"), "0 need a forced recovery", "No recovery needs a ban of store 3")
	s.addMachine(13)
	r.finish()
	s.expectServesThrough(13)
}
