package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/scorecard"
)

func newTargets() *cobra.Command {
	c := scorecard.Defaults()
	cmd := &cobra.Command{
		Use:   "targets",
		Short: "Measure every performance target, and show which are met",
		Long: `Compares Miruvor with etcd, Redis and Oxia, then measures many shards, expiring
keys, scripts, large values, a scan after deletions, failovers and reads from
disk. The report is rewritten as rows arrive. Rows of a peer whose server is not
found are skipped. The directory for temporary files (TMPDIR) must be on a disk,
and the row "disk" needs 22 GiB in it.`,
		Args: cobra.MatchAll(cobra.NoArgs, func(*cobra.Command, []string) error { return c.Validate() }),
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		c.Save = func(s *result.Study) error { return writeStudy(env.files, s) }
		return scorecard.Run(ctx, c)
	})
	s := cmd.Flags()
	s.StringVar(&c.Etcd, "etcd", c.Etcd, "etcd's server `binary`")
	s.StringVar(&c.Redis, "redis", c.Redis, "Redis's server `binary`")
	s.StringVar(&c.Oxia, "oxia", c.Oxia, "Oxia's `binary`")
	s.StringSliceVar((*[]string)(&c.Only), "only", nil, "measure only these rows: "+strings.Join(scorecard.Names(), ", "))
	s.IntVar(&c.Rounds, "rounds", c.Rounds, "how often each load is measured")
	s.DurationVar(&c.Window, "window", c.Window, "how long each load is measured")
	s.Uint64Var(&c.Keys, "keys", c.Keys, "keys for the comparisons with peers")
	s.Uint64Var(&c.ManyKeys, "many-keys", c.ManyKeys, "keys for the reads from disk")
	s.Uint64Var(&c.FewKeys, "few-keys", c.FewKeys, "keys for the reads that those are compared with")
	s.IntVar(&c.Deletions, "deletions", c.Deletions, "keys deleted at the start of a range")
	s.IntVar(&c.Kills, "kills", c.Kills, "number of failovers")
	return cmd
}
