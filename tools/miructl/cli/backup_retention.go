package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newBackupRetention(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retention LOCATION [DURATION]",
		Short: "Show or change how far back a continuous backup can restore",
		Long: `Show the retention of a continuous backup, or set it to a duration such as 30d. The
location records it, so it holds for every backup process without a restart.

A shorter retention deletes older states for good, so the command asks first. A backup
process that starts with a longer --keep extends it again.` + locationHelp,
		Args: cobra.MatchAll(cobra.RangeArgs(1, 2), noPipe),
	}
	s3, r := addS3Flags(cmd), &job.Retention{Terminal: dialog{cmd}}
	cmd.Flags().BoolVar(&r.Confirmed, "yes", false, "do not ask before the retention is shortened")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) == 2 {
			if err := (*spanFlag)(&r.Keep).Set(args[1]); err != nil {
				return exit.Misuse(fmt.Errorf("the retention %q: %w", args[1], err))
			}
		}
		if r.At, err = e.locate(args[0], *s3); err != nil {
			return err
		}
		keep, err := r.Run(cmd.Context())
		if err != nil {
			return err
		}
		return e.showRetention(cmd, keep)
	}
	return cmd
}

func (e *env) showRetention(cmd *cobra.Command, keep time.Duration) error {
	view := struct {
		Seconds float64 `json:"retention_seconds"`
	}{keep.Seconds()}
	return e.show(cmd, view, func(out io.Writer) { fmt.Fprintln(out, "the retention is", backup.SpanText(keep)) })
}
