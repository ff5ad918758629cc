package pd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestANewClusterSurvivesAPowerFailureByDefault(t *testing.T) {
	if got := DefaultConfig().settings().Durability.Describe(); got != "raft.log=memory, wal.sync=always" {
		t.Error(got)
	}
	if got := (Config{RaftLog: "disk"}).settings().Durability.Describe(); got != "raft.log=disk, wal.sync=interval (200 ms)" {
		t.Errorf("each write would be synced twice: %s", got)
	}
}

func TestTheFlagDurabilitySelectsAModeThatOtherFlagsMayOnlyRefine(t *testing.T) {
	for want, c := range map[string]Config{
		"raft.log=memory, wal.sync=always []":            {Durability: "default"},
		"raft.log=memory, wal.sync=interval (200 ms) []": {Durability: "fast"},
		"raft.log=disk, wal.sync=interval (200 ms) []":   {Durability: "disk"},
		"raft.log=memory, wal.sync=never []":             {Durability: "fast", WALSync: "never"},
		"which select the fast mode":                     {Durability: "default", WALSync: "interval"},
		"which select the disk mode":                     {Durability: "fast", RaftLog: "disk"},
		"choose default, fast or disk":                   {Durability: "safe"},
	} {
		if d, errs := c.durability(); !strings.Contains(fmt.Sprint(d.Describe(), " ", errs), want) {
			t.Errorf("got %s and %v, want %s", d.Describe(), errs, want)
		}
	}
}

func TestANewClusterHasFourShardsPerStoreByDefault(t *testing.T) {
	for stores, want := range map[int]int{1: 16, 4: 16, 5: 20, 100: 400, 2000: maxShards} {
		c := Config{InitialStores: stores}.withDefaults()
		if c.Shards != want {
			t.Errorf("%d stores get %d shards, not %d", stores, c.Shards, want)
		}
		// A cluster that began with fewer shards is no reason for a notice.
		if flag, given := c.creationFlags()["shards"]; given {
			t.Errorf("the default for %d stores counts as --shards=%s", stores, flag)
		}
	}
}

func TestHealthNamesAnIgnoredFlagAndAsksForActionIfItPromisesSafety(t *testing.T) {
	created := Config{WALSync: "interval", Shards: 4}.withDefaults().settings()
	for _, c := range []struct {
		flags      Config
		what, todo string
	}{
		{flags: Config{}}, // an upgrade with unchanged configuration
		{flags: Config{RaftLog: "memory", WALSync: "interval", WALSyncInterval: 200 * time.Millisecond, Shards: 4}},
		{Config{WALSync: "always"}, "ignores --wal-sync=always", "miructl cluster durability default"},
		{Config{RaftLog: "disk"}, "this one has raft.log=memory", "miructl cluster durability disk"},
		{flags: Config{Durability: "fast"}},
		{Config{Durability: "default"}, "ignores --durability=default, which applies only to a new cluster; this one has the fast mode", "durability default"},
		{Config{WALSync: "never"}, "ignores --wal-sync=never", ""},
		{Config{WALSyncInterval: time.Second}, "this one has wal.sync-interval=200ms", ""},
		{Config{ReadsLease: true}, "ignores --reads-lease=true", ""},
		{Config{Shards: 8}, "this one has --shards=4", ""},
	} {
		issues := ignoredFlags(meta.Candidate{Name: "pd-2", Flags: c.flags.withDefaults().creationFlags()}, created, metapb.FirstPlan(created.Durability))
		if c.what == "" && len(issues) == 0 {
			continue
		}
		if c.what == "" || len(issues) != 1 || !strings.Contains(issues[0].What, c.what) ||
			!strings.Contains(issues[0].Todo, c.todo) || issues[0].Notice != (c.todo == "") {
			t.Errorf("want %q and %q, got %+v", c.what, c.todo, issues)
		}
	}
}

func TestAMissingLeaseFlagIsNoIssueAfterAChange(t *testing.T) {
	for _, c := range []struct {
		created, flag bool
		stage         metapb.LeaseStage
		notices       int
	}{
		{created: true, flag: true},
		{created: true, notices: 1},
		{stage: metapb.LeaseStage_LEASE_STAGE_STARTING},
		{stage: metapb.LeaseStage_LEASE_STAGE_ON},
		{flag: true, stage: metapb.LeaseStage_LEASE_STAGE_ON},
		{created: true, stage: metapb.LeaseStage_LEASE_STAGE_OFF},
		{created: true, flag: true, stage: metapb.LeaseStage_LEASE_STAGE_OFF, notices: 1},
	} {
		created := Config{ReadsLease: c.created}.withDefaults().settings()
		plan := metapb.FirstPlan(created.Durability)
		plan.Leases = c.stage
		driver := meta.Candidate{Flags: Config{ReadsLease: c.flag}.withDefaults().creationFlags()}
		if issues := ignoredFlags(driver, created, plan); len(issues) != c.notices {
			t.Errorf("%+v: %v", c, issues)
		}
	}
}
