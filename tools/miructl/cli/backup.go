package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newBackup(e *env) *cobra.Command {
	return group("backup", "Create, inspect and restore backups",
		newBackupCreate(e), newBackupFollow(e), newBackupLs(e), newBackupRestore(e), newBackupRetention(e), newBackupKeygen(), newBackupForget(e))
}

func newBackupCreate(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create LOCATION",
		Short: "Write all keys, settings and users to a directory or to S3",
		Long: `Write all keys, with their values or elements and expiries, and the cluster's settings
and namespaces to a location that holds no backup. It also saves the users, if you may
read them. The cluster keeps serving.

The keys are read from a cut: the state of all shards at one moment, with each
transaction whole or absent. Making it pauses writes for some milliseconds, and
needs read on all keys. The backup fails if it gets no cut. With --cut=auto it then
scans the live keys, and with --cut=off it always does.

A failed or interrupted backup removes its files.
Exit code 7: the backup was made, but lacks something, could not check itself, or
has fallen back to a scan.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	c := &job.Create{Cluster: &e.Cluster, Terminal: dialog{cmd}}
	c.Shortfalls = addShortfallFlag(cmd, "the backup is not whole, or has fallen back to a scan")
	s3, recipients := addS3Flags(cmd), addRecipientFlags(cmd)
	rate := cmd.Flags().String("rate", "", "maximum `bytes` of keys and values to read per second, such as 20MiB (default unlimited)")
	cmd.Flags().BoolVar(&c.Users, "users", true,
		"save users, roles and quotas, with the hashes of passwords and tokens; needs the role admin, without which the default leaves them out")
	cmd.Flags().BoolVar(&c.Options.StringsOnly, "strings-only", false, "leave out the collections")
	addExcludeFlag(cmd, &c.Options.Excluded)
	cmd.Flags().StringVar((*string)(&c.Cut), "cut", string(job.CutRequire),
		"whether the backup is of one moment: require, auto (scan and exit with 7 if it cannot be) or off")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if !slices.Contains([]job.CutMode{job.CutAuto, job.CutRequire, job.CutOff}, c.Cut) {
			return exit.Misuse(fmt.Errorf("--cut %q: choose auto, require or off", c.Cut))
		}
		c.UsersIfAllowed = !cmd.Flags().Changed("users")
		if c.Options.Rate, err = parseRate(*rate); err != nil {
			return exit.Misuse(err)
		}
		if c.Options.Recipients, err = recipients.read(); err != nil {
			return err
		}
		if c.To, err = e.locate(args[0], *s3); err != nil {
			return err
		}
		created, err := c.Run(cmd.Context())
		if err != nil {
			return err
		}
		if err := e.show(cmd, created, createdView(created).show); err != nil {
			return err
		}
		return c.Shortfalls.Err("the keys are saved")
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

type createdView job.Created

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

// retriesText returns the part of a summary line that counts the retries, or "" if there were none.
func retriesText(retries int64) string {
	if retries == 0 {
		return ""
	}
	return ", " + plural.Of(retries, "repeated request")
}
