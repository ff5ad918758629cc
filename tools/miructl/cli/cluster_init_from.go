package cli

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// formerFlags are the flags with which `cluster init` plans a new cluster from a former one.
type formerFlags struct {
	cmd      *cobra.Command
	dir      string
	noBackup bool
}

func addFormerFlags(cmd *cobra.Command) *formerFlags {
	f := &formerFlags{cmd: cmd}
	cmd.Flags().StringVar(&f.dir, "from", "", "take the machines, options, authority and secrets from the `directory` of a former cluster")
	cmd.Flags().BoolVar(&f.noBackup, "no-backup", false, "with --from, plan no backup although the former cluster has one")
	cmd.MarkFlagsMutuallyExclusive("backup", "no-backup")
	return f
}

// read returns nil without --from.
func (f *formerFlags) read(o bundle.Options) (*bundle.Former, error) {
	changed := f.cmd.Flags().Changed
	switch {
	case !changed("from") && f.noBackup:
		return nil, exit.Misuse(errors.New("--no-backup needs --from"))
	case !changed("from"):
		return nil, nil
	case f.dir == "":
		return nil, exit.Misuse(errors.New("--from is empty: name a directory; is a variable empty?"))
	}
	former, err := bundle.ReadFormer(bundle.Dir(f.dir))
	if err != nil {
		return nil, err
	}
	former.NoBackup = f.noBackup
	former.NoReadsLease = changed("reads-lease") && !o.Creation.ReadsLease
	former.NotCombined = changed("combined") && !o.Combined
	return former, nil
}

// inheritS3 fills in the options that no flag has set, and returns the former settings. They are zero if there are none,
// or if a flag names another server.
func (f *formerFlags) inheritS3(former *bundle.S3, o *s3.Options) bundle.S3 {
	if former == nil || (o.Endpoint != "" && o.Endpoint != former.Endpoint) {
		return bundle.S3{}
	}
	o.Endpoint, o.Region, o.Addressing = former.Endpoint, cmp.Or(o.Region, former.Region), cmp.Or(o.Addressing, former.Addressing)
	if !f.cmd.Flags().Changed("s3-instance-role") {
		o.InstanceRole = former.AccessKeyID == ""
	}
	return *former
}

// restoreAdvice replaces the advice for a first cluster, whose steps would leave this one too full for a restore.
func restoreAdvice(former *bundle.Former, before bundle.Plan, result bundle.Result, dir bundle.Dir) string {
	advice := firewallAdvice(before, result.Plan) + "\n"
	if former.SharesCA(dir) {
		advice += "The cluster has the former CA, so clients keep their ca.pem and their certificates.\n"
	} else {
		advice += fmt.Sprintf("The cluster has another CA than the former one. Give clients %s, and new certificates.\n", dir.CA())
	}
	if result.Rotation.Stage != "" {
		advice += "The former cluster was rotating its CA. Give clients the present ca.pem, and finish with miructl cluster rotate-ca.\n"
	}
	return advice + "Next, restore the former backup with miructl backup restore --users (docs/operations/lost-cluster.md).\n" +
		"That brings back the namespaces, passwords and tokens, so create none before.\n\n"
}
