package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// changeCycle lists the changes of durability settings that the test makes, in order. The settings wal.sync and
// raft.log take two values each, which gives four combinations. From each combination, the list changes each setting
// once. It starts and ends at the defaults.
var changeCycle = []struct{ name, value string }{
	{"wal.sync", "interval"},
	{"raft.log", "disk"},
	{"wal.sync", "always"},
	{"wal.sync", "interval"},
	{"raft.log", "memory"},
	{"wal.sync", "always"},
	{"raft.log", "disk"},
	{"raft.log", "memory"},
}

// runChanges cuts the power of all machines while the settings for durability and leases are changing. Before each
// cut, it reads from the cluster's status which durability is guaranteed. Writes may be lost only if that durability
// allows it, and the cluster must then report the loss.
func runChanges(ctx context.Context, c *cluster, r *rand.Rand) error {
	err := c.runRounds(ctx, r, func(ctx context.Context, _ namedFault, r *rand.Rand) (string, error) {
		next := changeCycle[(c.round-1)%len(changeCycle)]
		change := durabilityChange{cluster: c, request: &pdpb.SetConfigRequest{Name: next.name, Value: next.value, Confirmed: true}}
		run := func(ctx context.Context, _ *cluster, r *rand.Rand) (string, error) { return change.run(ctx, r) }
		return besideCountedWrites(run)(ctx, c, r)
	})
	if err == nil {
		fmt.Fprintf(c.config.Out, "%s: %s kept, and every loss was announced and reported\n",
			plural.Of(c.config.Rounds, "round"), plural.Of(len(c.writtenOnce), "acknowledged write"))
	}
	return err
}

// durabilityChange is one test of a power failure during the change of a cluster setting, such as wal.sync.
type durabilityChange struct {
	*cluster
	request *pdpb.SetConfigRequest
	// shown holds the durability settings that the cluster's status reported just before the power failed.
	shown *metapb.Durability
}

func (d *durabilityChange) run(ctx context.Context, r *rand.Rand) (string, error) {
	before, err := d.shards(ctx)
	if err != nil {
		return "", err
	}
	said, err := audited(d.interrupt)(ctx, d.cluster, r)
	if err != nil {
		return said, err
	}
	lost, err := d.forgetLostKeys(ctx)
	if err != nil {
		return said, err
	}
	said += fmt.Sprintf("; lost %s", plural.Of(lost, "write"))
	after, err := d.shards(ctx)
	switch {
	case err != nil:
		return said, err
	case lost > 0 && d.shown.SurvivesPowerFailure():
		return said, Found{"acknowledged writes are lost, although the status showed a mode that loses none"}
	case lost > 0 && !hasNewLoss(before, after):
		return said, Found{"acknowledged writes are lost, and no shard reports a loss"}
	}
	return said, errors.Join(d.audit(ctx, auditPrefix, d.writtenOnce), d.finish(ctx))
}

// interrupt starts the change of the setting, and cuts the power at a random point during or after it.
func (d *durabilityChange) interrupt(ctx context.Context, _ *cluster, r *rand.Rand) (string, error) {
	said := fmt.Sprintf("set %s to %s", d.request.Name, d.request.Value)
	late, _ := oneOf(r, d.stores)
	// Half of the time, freeze one store. It cannot confirm the change, so the change stays in progress.
	if r.IntN(2) == 0 {
		said += " while " + late.name + " hung"
		if err := late.signal(syscall.SIGSTOP); err != nil {
			return said, err
		}
	}
	leases := &pdpb.SetConfigRequest{Name: pdpb.LeaseSetting, Value: strconv.FormatBool(d.wantsLeases())}
	said += fmt.Sprintf(", and %s to %s", leases.Name, leases.Value)
	if err := errors.Join(d.set(ctx, d.request), d.set(ctx, leases)); err != nil {
		return said, err
	}
	sleepRandom(r, 0, 2500)
	if d.request.Name == "raft.log" {
		restarted := d.stores[:r.IntN(len(d.stores)+1)]
		said += ", restarted " + plural.Of(len(restarted), "store")
		for _, p := range restarted {
			if err := p.restart(); err != nil {
				return said, err
			}
			sleepRandom(r, 1500, 1000)
		}
	}
	err := d.expectStatus(ctx, "the status is not available", func(status *pdpb.ClusterStatusResponse) error {
		d.shown = status.Settings.GetDurability()
		return nil
	})
	if err != nil {
		return said, err
	}
	cut, err := powerFailure(ctx, d.cluster, r)
	return fmt.Sprintf("%s; the status showed %s; %s", said, d.shown.Describe(), cut), err
}

func (d *durabilityChange) wantsLeases() bool { return d.round%2 == 1 }

func (d *durabilityChange) set(ctx context.Context, request *pdpb.SetConfigRequest) error {
	pd := d.placement()
	defer pd.Close()
	return launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		_, err := pd.Placement().ChangeSetting(ctx, request)
		return err
	})
}

// forgetLostKeys finds the acknowledged keys that the cluster lacks. It removes them from d.writtenOnce, and returns
// their number.
func (d *durabilityChange) forgetLostKeys(ctx context.Context) (lost int, err error) {
	found := map[string]bool{}
	err = d.expect(ctx, "the keys cannot be read", func(ctx context.Context) error {
		clear(found)
		for record, err := range d.kv.Scan(ctx, client.Range{Prefix: []byte(auditPrefix), Loose: true}) {
			if err != nil {
				return err
			}
			found[string(record.Key)] = true
		}
		return nil
	})
	acknowledged := len(d.writtenOnce)
	d.writtenOnce = slices.DeleteFunc(d.writtenOnce, func(key string) bool { return !found[key] })
	return acknowledged - len(d.writtenOnce), err
}

// finish restarts one store after another as long as cluster health asks for restarts. It then expects the change of
// the setting to complete.
func (d *durabilityChange) finish(ctx context.Context) error {
	for next := 0; ; next++ {
		ended := false
		err := d.expectStatus(ctx, "the change does not end", func(status *pdpb.ClusterStatusResponse) error {
			if stage := status.Durability.GetLeases(); stage.IsChanging() || stage.Used() != d.wantsLeases() {
				return fmt.Errorf("the leases are at %v, and the issues are %q", stage, status.Findings)
			}
			ended = !status.Durability.IsChanging()
			if !ended && (next == len(d.stores) || !strings.Contains(strings.Join(status.Findings, "\n"), "to move the Raft log")) {
				return fmt.Errorf("the plan is %v, and the issues are %q", status.Durability, status.Findings)
			}
			return nil
		})
		if err != nil || ended {
			return err
		}
		if err := d.stores[next].restart(); err != nil {
			return err
		}
	}
}
