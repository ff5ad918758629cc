package cli

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newClusterInit(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init {HOST[=ZONE] HOST[=ZONE] HOST[=ZONE]... | --from DIR [HOST[=ZONE]...]}",
		Short: "Write a bundle for each machine of a new cluster",
		Long: `Create a certificate authority and the administrator's password in --dir, and write
a bundle for each machine, which cluster install sets up there. Each machine gets a
store and a router, and three get a placement driver. Without --ssh, the command
contacts no host.

HOST is the IP address or DNS name at which the others reach a machine. Without
zones, each machine counts as a zone of its own.

Run again with the same hosts, it keeps the authority and the secrets, and applies
--backup, --cert-host and --etcd. The keys for a backup in S3 come from
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.

--from plans a new cluster like a former one, as after the loss of all data. It takes
that plan's machines and options, its authority, the administrator's password and the
backup's key. Hosts and flags override them. The backup needs a new location.`,
		Args: cobra.ArbitraryArgs,
	}
	var o bundle.Options
	c, s3Options := newPlanChange(e, cmd), addS3ServerFlags(cmd)
	location := cmd.Flags().String("backup", "", "keep a continuous backup at this `location`: s3://BUCKET/PREFIX, or a directory of the first machine")
	cmd.Flags().StringSliceVar(&o.CertHosts, "cert-host", nil, "further `hosts` for all certificates, such as a load balancer")
	addDurabilityFlags(cmd, &o.Creation.Durability, &o.Creation.RaftLog)
	cmd.Flags().BoolVar(&o.Creation.ReadsLease, "reads-lease", false, "leaders serve reads under leases; config set reads.lease changes it later")
	cmd.Flags().BoolVar(&o.Combined, "combined", false, "run each router in the process of its store: faster, but the two fail together")
	cmd.Flags().BoolVar(&o.Etcd.Open, "etcd", false, "also serve etcd's API, on port 2379; --etcd=false closes that port again")
	cmd.Flags().StringVar(&o.Etcd.Namespace, "etcd-namespace", "", "that port's `namespace` for clients whose login selects none; implies --etcd (default etcd)")
	from := addFormerFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, hosts []string) (err error) {
		if o.From, err = from.read(o); err != nil {
			return bundleError(err)
		}
		o.Etcd.Close = cmd.Flags().Changed("etcd") && !o.Etcd.Open
		if !reflect.ValueOf(*s3Options).IsZero() && !s3.Names(*location) {
			return exit.Misuse(errors.New("the flags for S3 need --backup s3://BUCKET/PREFIX"))
		}
		if cmd.Flags().Changed("backup") {
			s3Options.Terminal = dialog{cmd}
			former := from.inheritS3(o.From.S3(), s3Options)
			if o.Backup, err = bundledBackup(*location, *s3Options, former); err != nil {
				return exit.Misuse(err)
			}
		}
		before, _ := c.dir.State() // Init reports a plan that it cannot read.
		result, err := c.rollout().Change(cmd.Context(), func() (bundle.Result, error) { return c.dir.Init(hosts, o) })
		if err != nil {
			return bundleError(err)
		}
		if !result.Plan.SurvivesZone() {
			warnf(cmd, "the machines are in fewer than three zones, so the loss of one zone can stop the cluster")
		}
		var advice string
		if o.From != nil {
			advice = restoreAdvice(o.From, before.Plan, result.Result, *c.dir)
		} else {
			advice = portsAdvice(before.Plan, result.Plan, *c.dir) +
				fmt.Sprintf("Next, run miructl cluster check on one of the machines. Give each application a namespace and a token there:\n\n"+
					"  miructl namespace create app --with-user\n\nIt connects to rediss://app:TOKEN@%s, and must trust %s.\n\n",
					net.JoinHostPort(result.Plan.Machines[0].Host, "7401"), c.dir.CA())
		}
		advice += fmt.Sprintf("Keep %s secret, and move it off the cluster's machines. All later changes need it.\n", *c.dir)
		if result.Backup == nil {
			advice += "The cluster has no backup. To add one, repeat this command with --backup."
		} else {
			advice += fmt.Sprintf("The backup in %s cannot be restored without %s.", result.Backup.Location, c.dir.BackupKey())
		}
		return c.showBundles(result, advice)
	}
	return cmd
}

// firewallAdvice names the ports to open, and the restarts that a changed port needs. The first plan is zero for a new
// cluster.
func firewallAdvice(before, plan bundle.Plan) string {
	ports := viewEach(plan.ClientPorts(), func(p bundle.Port) string { return p.Number + " (" + p.Protocol + ")" })
	advice := "Open these ports to clients: " + strings.Join(ports, ", ") + ".\nOpen those, 7510 to 7512, and 7610 between the machines.\n"
	if before.ID != "" && before.Etcd != plan.Etcd {
		advice += "The port for etcd's API changes when a router restarts. On one machine after the other, restart miruvor-router,\n" +
			"and miruvor-kvnode, whose memory may have changed.\n"
	}
	return advice
}

// portsAdvice adds what the port for etcd's API still needs.
func portsAdvice(before, plan bundle.Plan, dir bundle.Dir) string {
	advice := firewallAdvice(before, plan)
	if plan.Etcd != "" && before.Etcd != plan.Etcd {
		advice += fmt.Sprintf("Once the cluster runs, create its etcd and a login: miructl namespace create %s --etcd --with-cert %s\n", plan.Etcd, dir)
	}
	return advice + "\n"
}

// bundledBackup collects the settings that the machines need to reach the backup's location. It contacts no server.
// For the same server, a former cluster's settings supply the CA and the keys that are not given.
func bundledBackup(location string, o s3.Options, former bundle.S3) (*bundle.Backup, error) {
	if !s3.Names(location) {
		if filepath.IsAbs(location) {
			location = filepath.Clean(location)
		}
		return &bundle.Backup{Location: location}, nil
	}
	o, err := s3.Resolve(location, o)
	if err != nil {
		return nil, err
	}
	if o.Endpoint != former.Endpoint {
		former = bundle.S3{}
	}
	bucket := &bundle.S3{Endpoint: o.Endpoint, Region: o.Region, Addressing: o.Addressing, CA: former.CA}
	if o.CA != "" {
		text, err := tlsconfig.ReadPEM(o.CA)
		if err != nil {
			return nil, fmt.Errorf("the CA of S3: %w", err)
		}
		bucket.CA = string(text)
	}
	if !o.InstanceRole {
		bucket.AccessKeyID, bucket.SecretAccessKey = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
		if bucket.AccessKeyID == "" || bucket.SecretAccessKey == "" || os.Getenv("AWS_SESSION_TOKEN") != "" {
			bucket.AccessKeyID, bucket.SecretAccessKey = former.AccessKeyID, former.SecretAccessKey
		}
		if bucket.AccessKeyID == "" {
			return nil, errors.New("the backup needs keys for S3 that do not expire: " +
				"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY without AWS_SESSION_TOKEN, or give --s3-instance-role")
		}
	}
	return &bundle.Backup{Location: location, S3: bucket}, nil
}

func addClusterDirFlag(cmd *cobra.Command) *bundle.Dir {
	dir := new(bundle.Dir)
	cmd.Flags().StringVar((*string)(dir), "dir", "miruvor-cluster", "`directory` of the cluster's plan, authority, secrets and bundles")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *dir == "" {
			return exit.Misuse(errors.New("--dir is empty: name a directory; is a variable empty?"))
		}
		return nil
	}
	return dir
}

func bundleError(err error) error {
	if errors.As(err, new(bundle.InputError)) {
		return exit.Misuse(err)
	}
	return err
}
