package cli

import (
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
Exit code 6: a backup is damaged or missing.` + locationHelp,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), noPipe),
	}
	s3 := addS3Flags(cmd)
	verify := cmd.Flags().Bool("verify", false, "read everything")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		view := backupsView{Backups: []backupView{}}
		var failures []error
		for _, name := range args {
			at, err := e.locate(name, *s3)
			if err != nil {
				return err
			}
			v, err := describeBackup(cmd.Context(), cmd.ErrOrStderr(), at, *verify)
			if interrupted := cmd.Context().Err(); interrupted != nil {
				return interrupted
			}
			if err != nil {
				failures = append(failures, err)
			}
			view.Backups = append(view.Backups, v)
		}
		if err := e.show(cmd, view, view.show); err != nil {
			return err
		}
		return backupError(errors.Join(failures...))
	}
	return cmd
}

// describeBackup describes a backup, also one that cannot be read.
func describeBackup(ctx context.Context, progress io.Writer, at backup.Location, verify bool) (backupView, error) {
	m, err := backup.ReadManifest(ctx, at)
	if err != nil {
		return backupView{Dir: at.String(), State: "unreadable", Error: err.Error()}, err
	}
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
	switch {
	case errors.Is(err, backup.ErrDamaged):
		v.State, v.Error = "damaged", err.Error()
	case err != nil: // such as that of a disk or a network
		v.State, v.Error = "unreadable", err.Error()
	case verify:
		v.State = "verified"
	}
	return v, err
}

type backupsView struct {
	Backups []backupView `json:"backups"`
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

	Kind string      `json:"kind,omitempty"` // cut, scan
	Cut  *backup.Cut `json:"cut,omitempty"`
}

func viewBackup(at backup.Location, m backup.Manifest, attached backup.Attachments) backupView {
	v := backupView{
		Dir: at.String(), State: "complete", Cluster: m.Cluster, Shards: m.Shards, Started: m.Started, Ended: m.Ended,
		Keys: m.Keys, Expiring: m.Expiring, Bytes: m.Bytes, Stored: m.Stored, Files: len(m.Files), Collections: m.Collections,
		Holds: []string{"keys"}, Kind: "scan", Cut: attached.Cut(),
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
}
