package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// keptPageTimeout is how long one page is retried. It outlasts a failover of the placement driver.
const keptPageTimeout = time.Minute

// keptBackup is one run of kept backup.
type keptBackup struct {
	env     *env
	cmd     *cobra.Command
	source  keptCopyView
	options backup.Options
	pd      *pdclient.Client

	// incomplete says that a page has left something out.
	incomplete bool
}

func newKeptBackup(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup STORE COPY LOCATION",
		Short: "Write the keys of a kept copy to a directory or to S3",
		Long: `Write all keys of a kept copy, with their values or elements and expiries, and the
cluster's namespaces as an ordinary backup. miructl backup restore --merge then adds
the keys that the cluster lacks, and lists those that differ.

The copy stays on its store. A failed or interrupted backup removes its files.
Exit code 7: the backup was made, but lacks what the copy holds in damaged blocks.` + locationHelp,
		Example: "  miructl kept backup 2 shard-1.7 /backups/kept",
		Args: cobra.MatchAll(cobra.ExactArgs(3), func(cmd *cobra.Command, args []string) error {
			return noPipe(cmd, args[2:])
		}),
	}
	s3, recipients := addS3Flags(cmd), addRecipientFlags(cmd)
	lacks := addShortfallFlag(cmd, "parts of the copy are unreadable")
	rate := cmd.Flags().String("rate", "", "maximum `bytes` of keys and values to read per second, such as 20MiB (default unlimited)")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		b := &keptBackup{env: e, cmd: cmd}
		if b.options.Rate, err = parseRate(*rate); err != nil {
			return misuse{err}
		}
		if b.options.Recipients, err = recipients.read(); err != nil {
			return err
		}
		to, err := e.locate(args[2], *s3)
		if err != nil {
			return err
		}
		found, err := findKept(cmd.Context(), e, args[0], args[1])
		if err != nil {
			return err
		}
		b.source = found[0]
		if err := b.run(cmd.Context(), to); err != nil {
			return err
		}
		if b.incomplete {
			lacks.addf("the backup lacks the unreadable parts of the copy")
		}
		return lacks.err("the readable keys are saved")
	}
	return cmd
}

func (b *keptBackup) run(ctx context.Context, to backup.Location) (err error) {
	if err := b.describeOrigin(ctx); err != nil {
		return err
	}
	if b.pd, err = b.env.findPD(ctx); err != nil {
		return err
	}
	defer b.pd.Close()
	var p bulk.Progress
	begin := time.Now()
	finish := draw(b.cmd.ErrOrStderr(), -1, p.Records.Load, inKeys...)
	m, err := backup.CreateFrom(ctx, b.records, to, b.options, &p)
	finish()
	if err != nil {
		return backupError(fmt.Errorf("stopped after %s; no backup was made: %w", plural.Of(p.Records.Load(), "key"), err))
	}
	view := createdView{backupView: viewBackup(to, m, b.options.Attachments), Seconds: time.Since(begin).Seconds()}
	return b.env.show(b.cmd, view, func(out io.Writer) {
		fmt.Fprintf(out, "%s: %s, %s from %s on store %d; %.1f s\n",
			view.Dir, plural.Of(view.Keys, "key"), bytesText(uint64(view.Bytes)), b.source.Name, b.source.Store, view.Seconds)
	})
}

// describeOrigin completes the options with what a backup holds beside the keys.
func (b *keptBackup) describeOrigin(ctx context.Context) error {
	namespaces, err := b.env.saveNamespaces(ctx)
	if err != nil {
		return err
	}
	b.options.Shards = len(b.source.Shards)
	if namespaces != nil {
		b.options.Attachments = backup.Attachments{backup.NamespacesAttachment: namespaces}
	}
	return b.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return b.env.explain(err)
		}
		b.options.Cluster = ident.ClusterID(status.Cluster).String()
		return nil
	})
}

// records yields the records of all pages.
func (b *keptBackup) records(yield func(*kvpb.Record, error) bool) {
	for from := new(pdpb.KeptCursor); from != nil; {
		ctx, cancel := context.WithTimeout(b.cmd.Context(), max(keptPageTimeout, b.env.timeout))
		page, err := b.pd.Placement().ReadKeptCopy(ctx, &pdpb.ReadKeptCopyRequest{Store: b.source.Store, Name: b.source.Name, From: from})
		cancel()
		if err != nil {
			yield(nil, b.env.explain(err))
			return
		}
		for _, key := range page.Incomplete {
			warnf(b.cmd, "data is left out at or behind key %.80q, because the copy is damaged there or had loaded only a part of that key", key)
			b.incomplete = true
		}
		for _, r := range page.Records {
			if !yield(&kvpb.Record{Key: r.Key, Value: r.Value, Version: r.Version, ExpiryMs: r.ExpiryMs, Type: kvpb.ValueType(r.Type)}, nil) {
				return
			}
		}
		from = page.Next
	}
}
