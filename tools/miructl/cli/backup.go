package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func newBackup(e *env) *cobra.Command {
	return group("backup", "Create, inspect and restore backups",
		newBackupCreate(e), newBackupFollow(e), newBackupLs(e), newBackupRestore(e), newBackupKeygen(), newBackupForget(e))
}

// createFlags are the choices of backup create.
type createFlags struct {
	rate  uint64
	users bool
	cut   string

	stringsOnly bool
	excluded    backup.Excluded
	recipients  backup.Recipients
	shortfalls  *shortfalls
}

func newBackupCreate(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create LOCATION",
		Short: "Write all keys and the settings to a directory or to S3",
		Long: `Write all keys, with their values or elements and expiries, and the cluster's settings
and namespaces to a location that holds no backup. The cluster keeps serving.

The keys are read from a cut: the state of all shards at one moment, with each
transaction whole or absent. Making it pauses writes for some milliseconds, and
needs admin on all keys. Without a cut, each record was current at some time
during the backup, and a large collection that is written all the time fails it.

A failed or interrupted backup removes its files.
Exit code 7: the backup was made, but without the settings, namespaces or users.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	flags := createFlags{shortfalls: addShortfallFlag(cmd, "the backup lacks its settings, namespaces or users")}
	s3, recipients := addS3Flags(cmd), addRecipientFlags(cmd)
	rate := cmd.Flags().String("rate", "", "maximum `bytes` of keys and values to read per second, such as 20MiB (default unlimited)")
	cmd.Flags().BoolVar(&flags.users, "users", false, "also save users, roles and quotas, with the hashes of passwords and tokens; needs the role admin")
	cmd.Flags().BoolVar(&flags.stringsOnly, "strings-only", false, "leave out the collections, so that releases 0.1 and 0.2 can restore the backup")
	addExcludeFlag(cmd, &flags.excluded)
	cmd.Flags().StringVar(&flags.cut, "cut", "auto", "whether the backup is of one moment: auto (warn if it cannot be), require or off")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if !slices.Contains([]string{"auto", "require", "off"}, flags.cut) {
			return misuse{fmt.Errorf("--cut %q: choose auto, require or off", flags.cut)}
		}
		if flags.rate, err = parseRate(*rate); err != nil {
			return misuse{err}
		}
		if flags.recipients, err = recipients.read(); err != nil {
			return err
		}
		to, err := e.locate(args[0], *s3)
		if err != nil {
			return err
		}
		return e.withKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
			return e.createBackup(ctx, cmd, kv, to, flags)
		})
	}
	return cmd
}

func parseRate(text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := input.Size(text)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("--rate %q: choose bytes per second, such as 20MiB", text)
	}
	return n, nil
}

func (e *env) createBackup(ctx context.Context, cmd *cobra.Command, kv *client.Client, to backup.Location, flags createFlags) error {
	o, keys, err := e.origin(ctx)
	if err != nil {
		return err
	}
	o.Rate = flags.rate
	o.StringsOnly = flags.stringsOnly
	o.Excluded = flags.excluded
	o.Recipients = flags.recipients
	o.Warn = func(message string) { warnf(cmd, "%s", message) }
	e.warnOfUnknownExcluded(ctx, o.Excluded, o.Warn)
	var lacking []string
	o.Attachments = e.readAttachments(ctx, flags.users, func(name string, err error) {
		if err != nil && ctx.Err() == nil {
			warnf(cmd, "the backup will hold no %s: %v", name, err)
			lacking = append(lacking, name)
		}
	})
	if flags.cut != "off" {
		o.Cut = backup.CutOptions{From: kv, Required: flags.cut == "require", Warn: o.Warn}
	}
	var p bulk.Progress
	begin := time.Now()
	finish := draw(cmd.ErrOrStderr(), keys, p.Records.Load, inKeys...)
	m, err := backup.Create(ctx, kv, to, o, &p)
	finish()
	if err != nil {
		return backupError(fmt.Errorf("stopped after %s; no backup was made: %w", plural.Of(p.Records.Load(), "key"), err))
	}
	view := createdView{viewBackup(to, m, o.Attachments), p.Retries.Load(), p.Restarts.Load(), time.Since(begin).Seconds()}
	if len(lacking) > 0 {
		flags.shortfalls.addf("the backup lacks the %s", strings.Join(lacking, " and the "))
	}
	if err := e.show(cmd, view, view.show); err != nil {
		return err
	}
	return flags.shortfalls.err("the keys are saved")
}

// readAttachments reads what a backup holds beside the keys. A backup of the keys alone is better than
// none, so it only reports each outcome.
func (e *env) readAttachments(ctx context.Context, users bool, report func(name string, err error)) backup.Attachments {
	attached := backup.Attachments{}
	attach := func(name string, save func(context.Context) ([]byte, error)) {
		text, err := save(ctx)
		if text != nil && err == nil {
			attached[name] = text
		}
		report(name, err)
	}
	attach(backup.SettingsAttachment, e.saveSettings)
	attach(backup.NamespacesAttachment, e.saveNamespaces)
	if users {
		attach(backup.UsersAttachment, e.saveUsers)
	}
	return attached
}

// origin identifies the cluster and estimates its key count (-1 if unknown). Routers also know
// the identity, so a backup works without a placement driver.
func (e *env) origin(ctx context.Context) (o backup.Options, keys int64, err error) {
	cluster, _, err := e.findRouters(ctx)
	if err != nil {
		return o, -1, err
	}
	o.Cluster = cluster.String()
	ctx, cancel := context.WithTimeout(ctx, min(e.findTimeout(), e.timeout))
	defer cancel()
	if pd, err := e.findPD(ctx); err == nil {
		defer pd.Close()
		if answer, err := pd.ListShards(ctx); err == nil {
			o.Shards, keys = len(answer.Shards), viewShards(answer.Shards).keys()
		}
	}
	if keys == 0 { // or no leader has reported yet
		keys = -1
	}
	return o, keys, nil
}

type createdView struct {
	backupView
	Retries  int64   `json:"retries"`
	Restarts int64   `json:"restarts"`
	Seconds  float64 `json:"seconds"`
}

func (v createdView) show(out io.Writer) {
	fmt.Fprintf(out, "%s: %s, %s in %s of %s; %.1f s (%s/s)", v.Dir, plural.Of(v.Keys, "key"), bytesText(uint64(v.Bytes)),
		plural.Of(v.Files, "file"), bytesText(uint64(v.Stored)), v.Seconds, perSecond(v.Bytes, v.Seconds))
	fmt.Fprint(out, retriesText(v.Retries))
	if v.Restarts > 0 {
		fmt.Fprintf(out, ", started over %s", plural.Of(v.Restarts, "time"))
	}
	moment := "not one moment"
	if v.Cut != nil {
		moment = "one moment"
	}
	fmt.Fprintf(out, "; %s; holds %s\n", moment, strings.Join(v.Holds, ", "))
	showExcluded(out, v.Dir, v.Excluded)
}

func perSecond(n int64, seconds float64) string {
	return bytesText(uint64(float64(n) / max(seconds, 0.001)))
}
