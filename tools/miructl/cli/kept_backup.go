package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKeptBackup(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup {STORE COPY | --data-dir DIR [COPY...]} LOCATION",
		Short: "Write the keys of a kept copy or a stopped store to a directory or to S3",
		Long: `Write all keys of a kept copy, with their values or elements and expiries, and the
cluster's namespaces as an ordinary backup. miructl backup restore --merge then adds
the keys that the cluster lacks, and lists those that differ. It exits with 7 unless you
add --allow-incomplete, because a kept copy is not a cluster's state of one moment.

With --data-dir, read a stopped store on this machine, such as one that was declared
dead: all its replicas or the named ones, with the writes that are only in their Raft
logs. That needs no cluster, and changes nothing in the directory.

The copy stays on its store. A failed or interrupted backup removes its files.
Exit code 7: the backup was made, but lacks what the copy holds in damaged blocks or
records, or the other values of a kept replica inside a directory. Save such a
replica separately, with a COPY such as set-aside.1/shard-1.7.` + locationHelp,
	}
	stopped, s3, recipients := addStoppedStoreFlags(cmd), addS3Flags(cmd), addRecipientFlags(cmd)
	b := &keptBackup{env: e, cmd: cmd, lacks: addShortfallFlag(cmd, "parts of the copy are left out")}
	rate := cmd.Flags().String("rate", "", "maximum `bytes` of keys and values to read per second, such as 20MiB (default unlimited)")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		count := cobra.ExactArgs(3)
		if stopped.given() {
			count = cobra.MinimumNArgs(1)
		}
		if err := count(cmd, args); err != nil {
			return err
		}
		return noPipe(cmd, args[len(args)-1:])
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		b.job.Terminal = dialog{cmd}
		if b.job.Options.Rate, err = parseRate(*rate); err != nil {
			return exit.Misuse(err)
		}
		if b.job.Options.Recipients, err = recipients.read(); err != nil {
			return err
		}
		if b.job.To, err = e.locate(args[len(args)-1], *s3); err != nil {
			return err
		}
		if stopped.given() {
			return b.fromStopped(stopped, args[:len(args)-1])
		}
		return b.fromCluster(args[0], args[1])
	}
	return cmd
}

// keptBackup is one run of `miructl kept backup`.
type keptBackup struct {
	env   *env
	cmd   *cobra.Command
	job   job.SaveKept
	lacks *exit.Shortfalls
}

func (b *keptBackup) fromCluster(store, name string) error {
	listed, _, _ := strings.Cut(name, "/")
	found, err := findKept(b.cmd.Context(), b.env, store, listed)
	if err != nil {
		return err
	}
	id := found[0].Store
	b.job.Options.Shards = len(found[0].Shards)
	view, err := b.job.FromCluster(b.cmd.Context(), &b.env.Cluster, id, name)
	if err != nil {
		return err
	}
	return b.report(view, fmt.Sprintf("%s on store %d", name, id), fmt.Sprintf("%d %s/", id, name))
}

func (b *keptBackup) fromStopped(stopped *stoppedStore, names []string) error {
	return stopped.read(append([]string{"--"}, names...), func(store *pdpb.StoppedStore, pages job.KeptPages) error {
		for _, c := range store.Copies {
			if c.Directory == "" {
				b.job.Options.Shards++
			}
		}
		view, err := b.job.FromStopped(b.cmd.Context(), store, pages)
		if err != nil {
			return err
		}
		for _, lack := range store.Lacks {
			b.lacks.Addf("%s", lack)
		}
		for _, c := range store.Copies {
			if c.Directory != "" {
				b.lacks.Addf("the directory of a replaced store is left out: also run `miructl kept backup --data-dir %s LOCATION`", c.Directory)
			}
		}
		return b.report(view, fmt.Sprintf("%s of store %d", plural.Of(b.job.Options.Shards, "replica"), store.Store), "--data-dir "+stopped.dataDir+" ")
	})
}

// report shows the result. The arguments that select a kept replica inside the source begin with "selector".
func (b *keptBackup) report(view job.Created, source, selector string) error {
	err := b.env.show(b.cmd, view, func(out io.Writer) {
		fmt.Fprintf(out, "%s: %s, %s from %s; %.1f s\n", view.Dir, plural.Of(view.Keys, "key"), bytesText(uint64(view.Bytes)), source, view.Seconds)
	})
	if err != nil {
		return err
	}
	if b.job.Incomplete() {
		b.lacks.Addf("the backup lacks the unreadable parts of the copy")
	}
	hidden := b.job.Hidden()
	for _, name := range slices.Sorted(maps.Keys(hidden)) {
		b.lacks.Addf("a kept replica in the directory may have other values for %s: before you discard it, also run `miructl kept backup %s%s LOCATION`",
			plural.Of(hidden[name], "key"), selector, name)
	}
	return b.lacks.Err("the readable keys are saved")
}
