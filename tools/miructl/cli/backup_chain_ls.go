package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// chainView describes one chain of a continuous backup.
type chainView struct {
	Dir     string `json:"dir"`
	State   string `json:"state"` // complete, verified, no base, damaged, unreadable
	Error   string `json:"error,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// Every delta from From to To can be restored.
	From      time.Time `json:"from,omitzero"`
	To        time.Time `json:"to,omitzero"`
	Bases     int       `json:"bases"`
	Deltas    uint64    `json:"deltas"`
	Keys      int64     `json:"keys"` // in the newest base
	Encrypted bool      `json:"encrypted"`
	// Excluded are the namespaces whose keys are left out.
	Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`
	// EndedBy says why the next chain does not continue this one.
	EndedBy string `json:"ended_by,omitempty"`
	// Behind says why the newest chain does not restore the present.
	Behind string `json:"behind,omitempty"`
}

// describeChains describes the chains of a location, also those that cannot be restored.
func describeChains(ctx context.Context, progress io.Writer, at backup.Location, ids backup.Identities, verify bool) (views []chainView, failed error) {
	began := time.Now()
	chains, err := backup.ListChains(ctx, at, ids)
	if err == nil && len(chains) == 0 {
		err = fmt.Errorf("%w in %s: its follower has written no delta yet", backup.ErrNoBackup, at)
	}
	if err != nil {
		return []chainView{{Dir: at.String(), State: "unreadable", Error: err.Error()}}, err
	}
	for i, c := range chains {
		v := viewChain(at, c)
		if i+1 < len(chains) {
			v.EndedBy = chains[i+1].First.BrokenBy
		} else {
			v.Behind = whyBehind(c, began)
		}
		err := c.Check()
		if err == nil && len(c.Bases) == 0 && i+1 < len(chains) {
			continue // it ended before its first base, so it never restored anything
		}
		if err == nil && verify {
			var p bulk.Progress
			finish := draw(progress, int64(v.Deltas), p.Records.Load, inKeys...)
			err = c.Verify(ctx, &p)
			finish()
		}
		if err != nil {
			v.Error = err.Error()
		}
		if err != nil || len(c.Bases) > 0 {
			v.State = stateAfter(err, verify)
		}
		views, failed = append(views, v), errors.Join(failed, err)
	}
	if failed == nil && !slices.ContainsFunc(views, func(v chainView) bool { return v.Bases > 0 }) {
		failed = fmt.Errorf("%w in %s: it has no complete base, so nothing can be restored until backup follow has written one", backup.ErrNoBackup, at)
	}
	return views, failed
}

// lateGrace is the time after three intervals at which cluster health calls a backup late.
const lateGrace = 30 * time.Second

func whyBehind(newest *backup.Chain, now time.Time) string {
	if age := now.Sub(newest.Last.Time); age > 3*newest.Last.Interval()+lateGrace {
		return fmt.Sprintf("has had no delta for %v", age.Round(time.Second))
	}
	if len(newest.Bases) == 0 {
		return "has no base in its newest chain"
	}
	return ""
}

func viewChain(at backup.Location, c *backup.Chain) chainView {
	v := chainView{
		Dir: at.String(), State: "no base", Cluster: c.Last.Cluster,
		Bases: len(c.Bases), Deltas: c.Last.Number - c.First.Number + 1, Encrypted: c.Last.EncryptedFor != "", Excluded: c.Last.Excluded,
	}
	if len(c.Bases) > 0 {
		v.From, v.To, v.Keys = c.Bases[0].Time, c.Last.Time, c.Bases[len(c.Bases)-1].Manifest.Keys
	}
	return v
}

func showChains(out io.Writer, chains []chainView) {
	var rows []table.Row
	for _, c := range chains {
		row := table.Row{c.Dir, c.State}
		if !c.From.IsZero() {
			row = append(row, c.Cluster, c.From.Format(backup.TimeFormat), c.To.Format(backup.TimeFormat), time.Since(c.To).Round(time.Second),
				fmt.Sprint(c.Bases), fmt.Sprint(c.Deltas), fmt.Sprint(c.Keys))
		}
		rows = append(rows, row)
	}
	const keys = "keys in last base" // only a merge of the deltas would tell how many there are now
	grid(out, table.Row{"dir", "state", "cluster", "restores from", "to", "age", "bases", "deltas", keys}, rows, "age", "bases", "deltas", keys)
	for _, c := range chains {
		if c.To.IsZero() {
			continue
		}
		showExcluded(out, "The chain to "+c.To.Format(backup.TimeFormat), c.Excluded)
		if c.EndedBy != "" {
			fmt.Fprintln(out, escapeControls(fmt.Sprintf("The chain to %s has ended: %s", c.To.Format(backup.TimeFormat), c.EndedBy)))
		}
	}
}
