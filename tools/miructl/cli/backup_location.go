package cli

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"slices"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// locationHelp ends the help of each backup command.
const locationHelp = `

A LOCATION is a directory or s3://BUCKET/PREFIX. Credentials for S3 come from
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the profile in ~/.aws.`

var urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]*://`)

// addS3Flags adds the flags of a command that sends requests to S3.
func addS3Flags(cmd *cobra.Command) *s3.Options {
	o := addS3ServerFlags(cmd)
	o.Terminal = dialog{cmd}
	cmd.Flags().DurationVar(&o.Patience, "s3-patience", 0,
		"how long to retry a request to S3 (default 1m; in a full backup, restore or verification as long as it has run, from 10m to 1h)")
	return o
}

// addS3ServerFlags adds the flags that say how to reach S3.
func addS3ServerFlags(cmd *cobra.Command) *s3.Options {
	o := &s3.Options{}
	cmd.Flags().StringVar(&o.Endpoint, "s3-endpoint", "", "`URL` of the S3 server (default $AWS_ENDPOINT_URL, else that of the AWS profile, else Amazon's)")
	cmd.Flags().StringVar(&o.Region, "s3-region", "", "`region` of the bucket (default $AWS_REGION, else that of the AWS profile, else the server is asked)")
	cmd.Flags().StringVar(&o.Addressing, "s3-addressing", "",
		"`style` of the bucket's address: path, virtual (in the host name) or auto (default $MIRUVOR_S3_ADDRESSING, else that of the AWS profile, else auto)")
	cmd.Flags().StringVar(&o.CA, "s3-ca", "", "PEM `file` of the CAs that sign the S3 server's certificate (default $AWS_CA_BUNDLE, else the system's)")
	cmd.Flags().BoolVar(&o.InstanceRole, "s3-instance-role", false,
		"take the credentials for S3 from the role of this machine, container or pod "+
			"(or set MIRUVOR_S3_INSTANCE_ROLE=true, which yields to AWS_ACCESS_KEY_ID)")
	return o
}

// locate turns a command-line argument into a backup location, which is a directory or a prefix in S3.
func (e *env) locate(name string, o s3.Options) (backup.Location, error) {
	if name == "" {
		return nil, exit.Misuse(errors.New("the location is empty: name a directory or s3://BUCKET/PREFIX; is a variable empty?"))
	}
	if o.Patience < 0 {
		return nil, exit.Misuse(fmt.Errorf("--s3-patience %v: choose a positive duration, such as 30m", o.Patience))
	}
	if s3.Names(name) {
		o.Timeout, o.Dial = e.Timeout, e.Dial
		limitHeap()
		prefix, err := s3.Open(name, o)
		if err != nil {
			return nil, exit.Misuse(err)
		}
		return prefix, nil
	}
	if scheme := urlScheme.FindString(name); scheme != "" {
		return nil, exit.Misuse(fmt.Errorf("a backup cannot be at %s: name a directory, or s3://BUCKET/PREFIX with --s3-endpoint", scheme))
	}
	return backup.Directory(name), nil
}

// limitHeap keeps the garbage of transfers within the memory limit of a container or a systemd unit. Otherwise the heap
// grows to twice what is in use.
func limitHeap() {
	if size, source := memory.Available(); source == memory.Cgroup && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(size) / 5 * 4)
	}
}

// noPipe refuses "-" as a backup location, because a backup cannot use standard input or output. It accepts "-" only
// if a directory of that name holds a backup.
func noPipe(cmd *cobra.Command, locations []string) error {
	if !slices.Contains(locations, "-") {
		return nil
	}
	if _, err := backup.ReadManifest(cmd.Context(), backup.Directory("-")); !errors.Is(err, backup.ErrNoBackup) {
		return nil
	}
	return errors.New("a backup is a directory and cannot pass through a pipe: name a directory, and pack it with tar")
}
