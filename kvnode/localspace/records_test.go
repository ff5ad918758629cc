package localspace

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

func TestNewerFormatIsReportedAsNewer(t *testing.T) {
	e := mem.New(mem.Options{})
	b := e.NewBatch()
	put(b, numberedKey(replicaPrefix, 1), &localpb.Replica{Format: Format + 1})
	put(b, identityKey, &localpb.Identity{Format: Format})
	if err := e.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	local, err := Open(e, Start{OSBoot: "boot", Random: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	if _, err := local.Replicas(); !errors.Is(err, ErrNewerFormat) || !strings.Contains(err.Error(), "start that version") {
		t.Errorf("a catalogue of a later version: %v", err)
	}
}

func TestLeaseSettingCannotChangeAfterAdmission(t *testing.T) {
	local, err := Open(mem.New(mem.Options{}), Start{OSBoot: "boot", Random: rand.Uint64})
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	if err := local.SetReads(&metapb.Reads{Lease: true}); err != nil {
		t.Fatal(err)
	}
	if err := local.Admit(7, 1); err != nil || !local.Leases() {
		t.Fatal(err, local.Leases())
	}
	if err := local.SetReads(&metapb.Reads{Lease: true}); err != nil {
		t.Error(err)
	}
	if err := local.SetReads(nil); err == nil || !strings.Contains(err.Error(), "reads.lease") {
		t.Errorf("another setting: %v", err)
	}
}

// A store that comes back opens its log while the placement driver admits it.
func TestSettingsCanBeReadDuringReadmission(t *testing.T) {
	local, err := Open(mem.New(mem.Options{}), Start{OSBoot: "boot", Random: rand.Uint64})
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	if err := errors.Join(local.SetReads(nil), local.Admit(1, 1)); err != nil {
		t.Fatal(err)
	}
	confirmed := make(chan error)
	go func() {
		local.SetDurability(nil, nil)
		confirmed <- local.SetReads(nil)
	}()
	if local.Leases() || local.DurabilityPlan().Assigned.RaftLog != metapb.RaftLog_RAFT_LOG_MEMORY {
		t.Error("it was settled otherwise")
	}
	if err := <-confirmed; err != nil {
		t.Error(err)
	}
}
