package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKeptBackup(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup STORE COPY LOCATION",
		Short: "Write the keys of a kept copy to a directory or to S3",
		Long: `Write all keys of a kept copy, with their values or elements and expiries, and the
cluster's namespaces as an ordinary backup. miructl backup restore --merge then adds
the keys that the cluster lacks, and lists those that differ. It exits with 7 unless you
add --allow-incomplete, because a kept copy is not a cluster's state of one moment.

The copy stays on its store. A failed or interrupted backup removes its files.
Exit code 7: the backup was made, but lacks what the copy holds in damaged blocks or
records, or the other values of a kept replica inside a directory. Save such a
replica separately, with a COPY such as set-aside.1/shard-1.7.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(3), func(cmd *cobra.Command, args []string) error {
			return noPipe(cmd, args[2:])
		}),
	}
	s3, recipients := addS3Flags(cmd), addRecipientFlags(cmd)
	lacks := addShortfallFlag(cmd, "parts of the copy are left out")
	rate := cmd.Flags().String("rate", "", "maximum `bytes` of keys and values to read per second, such as 20MiB (default unlimited)")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		b := &job.SaveKept{Cluster: &e.Cluster, Terminal: dialog{cmd}}
		if b.Options.Rate, err = parseRate(*rate); err != nil {
			return exit.Misuse(err)
		}
		if b.Options.Recipients, err = recipients.read(); err != nil {
			return err
		}
		if b.To, err = e.locate(args[2], *s3); err != nil {
			return err
		}
		listed, _, _ := strings.Cut(args[1], "/")
		found, err := findKept(cmd.Context(), e, args[0], listed)
		if err != nil {
			return err
		}
		b.Store, b.Name, b.Options.Shards = found[0].Store, args[1], len(found[0].Shards)
		view, err := b.Run(cmd.Context())
		if err != nil {
			return err
		}
		err = e.show(cmd, view, func(out io.Writer) {
			fmt.Fprintf(out, "%s: %s, %s from %s on store %d; %.1f s\n",
				view.Dir, plural.Of(view.Keys, "key"), bytesText(uint64(view.Bytes)), b.Name, b.Store, view.Seconds)
		})
		if err != nil {
			return err
		}
		if b.Incomplete() {
			lacks.Addf("the backup lacks the unreadable parts of the copy")
		}
		for _, name := range slices.Sorted(maps.Keys(b.Hidden())) {
			lacks.Addf("a kept replica in the directory may have other values for %s: before you discard it, also run `miructl kept backup %d %s/%s LOCATION`",
				plural.Of(b.Hidden()[name], "key"), b.Store, b.Name, name)
		}
		return lacks.Err("the readable keys are saved")
	}
	return cmd
}
