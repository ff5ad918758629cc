package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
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
Exit code 7, with --verify: a continuous backup does not reach the present.` + locationHelp,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), noPipe),
	}
	s3, identities := addS3Flags(cmd), addIdentityFlag(cmd)
	verify := cmd.Flags().Bool("verify", false, "read everything")
	shortfalls := addShortfallFlag(cmd, "--verify finds that a continuous backup does not reach the present")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		view := backupsView{Backups: []backupView{}}
		ids, err := identities.read()
		if err != nil {
			return err
		}
		var failures []error
		for _, name := range args {
			at, err := e.locate(name, *s3)
			if err != nil {
				return err
			}
			err = view.add(cmd.Context(), cmd.ErrOrStderr(), at, ids, *verify)
			if interrupted := cmd.Context().Err(); interrupted != nil {
				return interrupted
			}
			failures = append(failures, err)
		}
		if err := e.show(cmd, view, view.show); err != nil {
			return err
		}
		for _, c := range view.Chains {
			if *verify && c.Behind != "" {
				shortfalls.addf("%s %s", c.Dir, c.Behind)
			}
		}
		return cmp.Or(backupError(errors.Join(failures...)), shortfalls.err("the files are intact, but do not reach the present"))
	}
	return cmd
}

// maxVerifications bounds how often a verification begins, if pruning overtakes it.
const maxVerifications = 3

// add describes a location, also one that cannot be read.
func (v *backupsView) add(ctx context.Context, progress io.Writer, at backup.Location, ids backup.Identities, verify bool) error {
	m, err := backup.ReadManifest(ctx, at)
	switch {
	case isFollowed(ctx, at, err):
		chains, err := describeChains(ctx, progress, at, ids, verify)
		for attempt := 1; attempt < maxVerifications && errors.Is(err, backup.ErrPruned); attempt++ {
			chains, err = describeChains(ctx, progress, at, ids, verify)
		}
		v.Chains = append(v.Chains, chains...)
		return err
	case err != nil:
		v.Backups = append(v.Backups, backupView{Dir: at.String(), State: "unreadable", Error: err.Error()})
		return err
	}
	m.Identities = ids
	single, err := describeBackup(ctx, progress, at, m, verify)
	v.Backups = append(v.Backups, single)
	return err
}

func describeBackup(ctx context.Context, progress io.Writer, at backup.Location, m backup.Manifest, verify bool) (backupView, error) {
	attached, err := m.Check(ctx, at)
	v := viewBackup(at, m, attached)
	if err != nil { // only the attachments tell these
		v.Kind, v.Holds = "", nil
	}
	if err == nil && verify {
		var p bulk.Progress
		finish := draw(progress, m.Bytes, p.Bytes.Load)
		err = m.Verify(ctx, at, &p)
		finish()
	}
	v.State = stateAfter(err, verify)
	if err != nil {
		v.Error = err.Error()
	}
	return v, err
}

// stateAfter names the result of a check.
func stateAfter(err error, verified bool) string {
	switch {
	case errors.Is(err, backup.ErrDamaged):
		return "damaged"
	case err != nil: // such as that of a disk or a network
		return "unreadable"
	case verified:
		return "verified"
	}
	return "complete"
}

type backupsView struct {
	Backups []backupView `json:"backups"`
	Chains  []chainView  `json:"chains,omitempty"`
}

type backupView struct {
	Dir      string    `json:"dir"`
	State    string    `json:"state"` // complete, verified, damaged, unreadable
	Error    string    `json:"error,omitempty"`
	Cluster  string    `json:"cluster,omitempty"`
	Shards   int       `json:"shards,omitempty"`
	Started  time.Time `json:"started,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`
	Keys     int64     `json:"keys"`
	Expiring int64     `json:"expiring"`
	Bytes    int64     `json:"bytes"`
	Stored   int64     `json:"stored"`
	Files    int       `json:"files"`
	// Collections is how many of the keys are no strings.
	Collections int64    `json:"collections,omitempty"`
	Holds       []string `json:"holds,omitempty"` // keys or strings, settings, users

	Encrypted bool            `json:"encrypted,omitempty"`
	Excluded  backup.Excluded `json:"excluded_namespaces,omitempty"`

	Kind string      `json:"kind,omitempty"` // cut, scan
	Cut  *backup.Cut `json:"cut,omitempty"`
}

func viewBackup(at backup.Location, m backup.Manifest, attached backup.Attachments) backupView {
	v := backupView{
		Dir: at.String(), State: "complete", Cluster: m.Cluster, Shards: m.Shards, Started: m.Started, Ended: m.Ended,
		Keys: m.Keys, Expiring: m.Expiring, Bytes: m.Bytes, Stored: m.Stored, Files: len(m.Files), Collections: m.Collections,
		Holds: []string{"keys"}, Kind: "scan", Cut: attached.Cut(), Encrypted: m.EncryptedFor != "", Excluded: m.Excluded,
	}
	for _, name := range attached.Names() {
		switch name {
		case backup.CutAttachment:
		case backup.StringsAttachment:
			v.Holds[0] = name
		default:
			v.Holds = append(v.Holds, name)
		}
	}
	if v.Cut != nil {
		v.Kind = "cut"
	}
	return v
}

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
	}
}
