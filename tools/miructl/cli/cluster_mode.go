package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newMode(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mode [read-only | read-write]",
		Short: "Show whether the cluster accepts writes, or stop or allow them",
		Long: `Show whether the cluster accepts writes, or stop or allow them. The shards store the
mode, so it holds for all routers and after restarts. Keys still expire, and users and
settings can be changed, but no namespace can be removed. cluster health requires
action while the cluster is read-only. The command needs the role admin.

For a switch to a standby, read-only --backup LOCATION then waits until the continuous
backup has all writes and all changes of users and namespaces, and prints the delta
for standby promote.`,
		Args:      cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"read-only", "read-write"},
	}
	s3 := addS3Flags(cmd)
	location := cmd.Flags().String("backup", "", "with read-only, wait until the continuous backup at this `location` has all writes")
	m := &job.Mode{Cluster: &e.Cluster, Terminal: dialog{cmd}}
	m.Shortfalls = addShortfallFlag(cmd, "the backup may lack changes of users, or leaves out a namespace that is no cache")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		mode := strings.Join(args, "")
		if !cmd.Flags().Changed("backup") {
			status, err := m.Run(cmd.Context(), mode)
			if err != nil {
				return err
			}
			return e.showMode(cmd, status)
		}
		if mode != "read-only" {
			return exit.Misuse(errors.New("--backup needs the argument read-only"))
		}
		at, err := e.locate(*location, *s3)
		if err != nil {
			return err
		}
		return e.handOver(cmd, m, at)
	}
	return cmd
}

func (e *env) handOver(cmd *cobra.Command, m *job.Mode, at backup.Location) error {
	last, err := m.HandOver(cmd.Context(), at)
	if err != nil {
		return err
	}
	view, except := modeView{Mode: "read-only", Delta: last.Number, Excluded: last.Excluded}, exceptExcluded(last.Excluded)
	err = e.show(cmd, view, func(out io.Writer) {
		fmt.Fprintf(out, "delta %d has all writes%s: run miructl standby promote --delta %[1]d on the standby\n", view.Delta, except)
	})
	return cmp.Or(err, m.Shortfalls.Err("the cluster is read-only, and the backup has all keys"+except))
}

type modeView struct {
	// Mode says whether the shards are read-write, read-only or standby. If they differ, their modes are joined with
	// "and".
	Mode    string `json:"mode"`
	Primary string `json:"primary,omitempty"`
	// Delta is the number of an incremental backup. On a standby, it is the last one applied. After `cluster mode
	// read-only --backup`, it is the one that completes the backup of this cluster's writes. A standby must reach
	// that number before it takes over.
	Delta uint64    `json:"delta,omitempty"`
	Time  time.Time `json:"time,omitzero"`
	// Reloading is true while a standby is loading all keys again from the primary's backup. The field Time then says
	// when the data being loaded was backed up.
	Reloading bool `json:"reloading,omitempty"`
	// Lacks says why a standby may have lost keys.
	Lacks string `json:"lacks,omitempty"`
	// Excluded are the namespaces whose keys the backup leaves out, and which a standby will therefore lack.
	Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`
}

func (e *env) showMode(cmd *cobra.Command, m job.ModeStatus) error {
	view := modeView{Mode: strings.Join(m.Names, " and "), Primary: m.Primary, Delta: m.Standby.Delta, Time: m.Standby.Time, Reloading: m.Standby.Reloading}
	if m.Standby.Lacks != nil {
		view.Lacks = m.Standby.Lacks.Error()
	}
	return e.show(cmd, view, func(out io.Writer) {
		switch {
		case len(m.Names) > 1:
			fmt.Fprintf(out, "the shards are %s: repeat the command that was interrupted\n", view.Mode)
		case view.Reloading:
			fmt.Fprintf(out, "standby of cluster %s, %s\n", view.Primary, job.HalfLoaded(m.Standby))
		case view.Lacks != "":
			fmt.Fprintf(out, "standby of cluster %s, which may lack keys: %s\n", view.Primary, view.Lacks)
		case view.Delta > 0:
			fmt.Fprintf(out, "standby of cluster %s, with its state of %s (delta %d)\n", view.Primary, view.Time.Format(backup.TimeFormat), view.Delta)
		case view.Primary != "":
			fmt.Fprintf(out, "standby of cluster %s, without its first state\n", view.Primary)
		default:
			fmt.Fprintln(out, view.Mode)
		}
	})
}

// exceptExcluded names the namespaces that the backup leaves out, as in ", except those of namespace cache". The
// result is appended to messages such as "the backup has all keys". It is "" if the backup leaves nothing out.
func exceptExcluded(excluded backup.Excluded) string {
	if len(excluded) == 0 {
		return ""
	}
	return ", except those of namespace " + strings.Join(excluded, ", ")
}
