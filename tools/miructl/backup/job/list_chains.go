package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// ChainSummary describes one chain of a continuous backup.
type ChainSummary struct {
	Dir string `json:"dir"`
	// State is "complete", "verified", "damaged" or "unreadable". It is "no base" if there is no full backup yet.
	State   string `json:"state"`
	Error   string `json:"error,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// From and To are the earliest and the latest time to which a restore is possible.
	From      time.Time `json:"from,omitzero"`
	To        time.Time `json:"to,omitzero"`
	Bases     int       `json:"bases"`
	Deltas    uint64    `json:"deltas"`
	Keys      int64     `json:"keys"` // the number of keys in the newest full backup
	Encrypted bool      `json:"encrypted"`
	// Excluded are the namespaces whose keys are left out.
	Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`
	// EndedBy says why this chain could not be continued.
	EndedBy string `json:"ended_by,omitempty"`
	// Behind says why the backup is out of date, and is empty if it is current. It is set only for a location's newest
	// chain.
	Behind string `json:"behind,omitempty"`
}

var errNoDeltaYet = errors.New("its follower has written no delta yet")

// describeChains returns a summary of each chain in a location, including damaged ones.
func (l *List) describeChains(ctx context.Context, at backup.Location) (views []ChainSummary, failed error) {
	began := time.Now()
	chains, err := backup.ListChains(ctx, at, l.Identities)
	if err == nil && len(chains) == 0 {
		err = fmt.Errorf("%w in %s: %w", backup.ErrNoBackup, at, errNoDeltaYet)
	}
	if err != nil {
		return []ChainSummary{{Dir: at.String(), State: "unreadable", Error: err.Error()}}, err
	}
	for i, c := range chains {
		v := summarizeChain(at, c)
		if i+1 < len(chains) {
			v.EndedBy = chains[i+1].First.BrokenBy
		} else {
			v.Behind = whyBehind(c, began)
		}
		err := c.Check()
		if err == nil && len(c.Bases) == 0 && i+1 < len(chains) {
			// Omit a chain that ended without any full backup. Nothing could ever be restored from it.
			continue
		}
		if err == nil && l.Verify {
			var p bulk.Progress
			finish := l.Terminal.ShowKeys("", int64(v.Deltas), p.Records.Load)
			err = c.Verify(ctx, &p)
			finish()
		}
		if err != nil {
			v.Error = err.Error()
		}
		if err != nil || len(c.Bases) > 0 {
			v.State = stateAfter(err, l.Verify)
		}
		views, failed = append(views, v), errors.Join(failed, err)
	}
	if failed == nil && !slices.ContainsFunc(views, func(v ChainSummary) bool { return v.Bases > 0 }) {
		failed = fmt.Errorf("%w in %s: it has no complete base, so nothing can be restored until backup follow has written one", backup.ErrNoBackup, at)
	}
	return views, failed
}

// lateGrace is the margin before a continuous backup counts as late. It is late if no incremental backup has been
// written for three times the configured interval, plus lateGrace. `cluster health` uses the same rule.
const lateGrace = 30 * time.Second

func whyBehind(newest *backup.Chain, now time.Time) string {
	if age := now.Sub(newest.Last.Time); age > 3*newest.Last.Interval()+lateGrace {
		return fmt.Sprintf("has had no delta for %v", age.Round(time.Second))
	}
	if ahead := time.Until(newest.Last.Time); ahead > lateGrace {
		return fmt.Sprintf("may have stopped: its newest delta is dated %v ahead of this machine's clock", ahead.Round(time.Second))
	}
	if len(newest.Bases) == 0 {
		return "has no base in its newest chain"
	}
	return ""
}

func summarizeChain(at backup.Location, c *backup.Chain) ChainSummary {
	v := ChainSummary{
		Dir: at.String(), State: "no base", Cluster: c.Last.Cluster,
		Bases: len(c.Bases), Deltas: c.Last.Number - c.First.Number + 1, Encrypted: c.Last.EncryptedFor != "", Excluded: c.Last.Excluded,
	}
	if len(c.Bases) > 0 {
		v.From, v.To, v.Keys = c.Bases[0].Time, c.Last.Time, c.Bases[len(c.Bases)-1].Manifest.Keys
	}
	return v
}
