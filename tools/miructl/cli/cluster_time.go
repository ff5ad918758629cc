package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// resetTimeStall is how long `cluster reset-time` waits for the next shard.
const resetTimeStall = 2 * time.Minute

func newResetTime(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "reset-time",
		Short: "Set shards that wrong clocks have left in the future back to the present",
		Long: `Set the time of each shard that is at least 7 minutes ahead back to the stores' clocks.
Correct the clocks first. The cluster serves meanwhile.

A TTL that was set in the wrong time starts anew, and all other expiry times stay.
Keys that have expired stay deleted; the command names the time to restore.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var reset timeReset
			if err := reset.await(e, cmd); err != nil {
				return err
			}
			return e.showStatement(cmd, reset.statement()...)
		},
	}
}

// timeReset follows the shards that one run of `cluster reset-time` sets back.
type timeReset struct {
	// shards has those that were seen ahead or redating. The counts of the others are from earlier resets.
	shards map[uint64]*pdpb.Redating
	last   *pdpb.ResetTimeResponse
}

func (r *timeReset) await(e *env, cmd *cobra.Command) error {
	say, progressed := sayChanges(cmd.ErrOrStderr()), time.Now()
	return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		answer, err := pd.Placement().ResetTime(ctx)
		if err != nil {
			return false, e.Explain(err)
		}
		before := r.progress()
		r.note(answer)
		now := r.progress()
		if now.unreset < before.unreset || now.redating < before.redating || now.changed > before.changed {
			progressed = time.Now()
		}
		if now.unreset == 0 && now.redating == 0 {
			return true, nil
		}
		state := fmt.Sprintf("%s ahead, %d without a leader, %d checking TTLs", plural.Of(answer.Pending, "shard"), answer.Leaderless, now.redating)
		switch {
		case time.Since(progressed) <= resetTimeStall:
			say(state)
			return false, nil
		case now.unreset > 0:
			return false, fmt.Errorf("%s: a shard must first remove its expired keys; see `miructl cluster health`, and repeat the command", state)
		}
		return false, fmt.Errorf("%s: that goes on by itself while the cluster accepts writes; repeat the command to wait for it", state)
	})
}

func (r *timeReset) note(answer *pdpb.ResetTimeResponse) {
	if r.shards == nil {
		r.shards = map[uint64]*pdpb.Redating{}
	}
	r.last = answer
	for id := range r.shards {
		r.shards[id] = nil // a shard that has split is no longer listed
	}
	for _, sh := range answer.Shards {
		switch _, followed := r.shards[sh.Shard]; {
		case sh.Ahead:
			r.shards[sh.Shard] = nil
		case followed, sh.Redating.GetPending():
			r.shards[sh.Shard] = sh.Redating
		}
	}
}

type resetProgress struct {
	unreset, redating uint32 // shards
	changed, left     uint64 // keys
}

func (r *timeReset) progress() resetProgress {
	p := resetProgress{unreset: r.last.GetPending() + r.last.GetLeaderless()}
	for _, pass := range r.shards {
		p.changed += pass.GetChanged()
		p.left += pass.GetLeft()
		if pass.GetPending() {
			p.redating++
		}
	}
	return p
}

func (r *timeReset) statement() []string {
	text := "the time of " + plural.Of(len(r.shards), "shard") + " is set back"
	if len(r.shards) == 0 {
		text = "no shard needs its time set back"
	}
	if r.last.WaitS > 0 {
		text += fmt.Sprintf("; the clocks reach those that are slightly ahead in %v", time.Duration(r.last.WaitS)*time.Second)
	}
	lines := []string{text}
	if p := r.progress(); p.changed+p.left > 0 {
		lines = append(lines, fmt.Sprintf("keys with an expiry: %d set back, %d left unchanged", p.changed, p.left))
	}
	return append(lines, r.last.EarlyExpiries...)
}
