package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
)

func newBackupLs(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ls LOCATION...",
		Short: "Describe and verify backups",
		Long: `Describe backups without contacting a cluster, and check that each file is there and
has its size. --verify reads all data and compares it with the manifest.
The kind is cut for a backup of one moment, and scan for any other.
For backup follow, it shows the times that each chain restores; only --verify looks at
the data of its deltas. Without --identity, it verifies encrypted files by their checksums.
Exit code 6: a backup is damaged or missing, or has no base.
Exit code 7, with --verify: a single backup is not whole or not of one moment, or a
continuous backup does not reach the present.` + locationHelp,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), noPipe),
	}
	s3, identities := addS3Flags(cmd), addIdentityFlag(cmd)
	l := &job.List{Terminal: dialog{cmd}, Listing: job.Listing{Backups: []job.Summary{}}}
	cmd.Flags().BoolVar(&l.Verify, "verify", false, "read everything")
	l.Shortfalls = addShortfallFlag(cmd, "--verify finds that a backup is not whole, is not of one moment, or does not reach the present")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if l.Identities, err = identities.read(); err != nil {
			return err
		}
		for _, name := range args {
			at, err := e.locate(name, *s3)
			if err != nil {
				return err
			}
			l.Add(cmd.Context(), at)
			if interrupted := cmd.Context().Err(); interrupted != nil {
				return interrupted
			}
		}
		if err := e.show(cmd, l.Listing, backupsView(l.Listing).show); err != nil {
			return err
		}
		return l.Check()
	}
	return cmd
}

type backupsView job.Listing

func (v backupsView) show(out io.Writer) {
	if len(v.Chains) > 0 {
		showChains(out, v.Chains)
	}
	if len(v.Backups) == 0 {
		return
	}
	var rows []table.Row
	for _, b := range v.Backups {
		if b.Started.IsZero() {
			rows = append(rows, table.Row{b.Dir, b.State})
			continue
		}
		rows = append(rows, table.Row{
			b.Dir, b.State, b.Cluster, b.Started.Format(time.RFC3339), b.Ended.Sub(b.Started).Round(100 * time.Millisecond),
			fmt.Sprint(b.Keys), fmt.Sprint(b.Expiring), bytesText(uint64(b.Bytes)), bytesText(uint64(b.Stored)), b.Kind, strings.Join(b.Holds, ","),
		})
	}
	grid(out, table.Row{"dir", "state", "cluster", "started", "took", "keys", "expiring", "size", "stored", "kind", "holds"}, rows,
		"took", "keys", "expiring", "size", "stored")
	for _, b := range v.Backups {
		showExcluded(out, b.Dir, b.Excluded)
		for _, lack := range b.Lacks {
			fmt.Fprintln(out, escapeControls(b.Dir+": "+lack))
		}
	}
}

func showChains(out io.Writer, chains []job.ChainSummary) {
	var rows []table.Row
	for _, c := range chains {
		row := table.Row{c.Dir, c.State}
		if !c.From.IsZero() {
			row = append(row, c.Cluster, c.From.Format(backup.TimeFormat), c.To.Format(backup.TimeFormat), time.Since(c.To).Round(time.Second),
				fmt.Sprint(c.Bases), fmt.Sprint(c.Deltas), fmt.Sprint(c.Keys))
		}
		rows = append(rows, row)
	}
	// The table shows the number of keys in the last full backup. Finding the current number would require reading all
	// later incremental backups.
	const keys = "keys in last base"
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
