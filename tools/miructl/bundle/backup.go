package bundle

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Backup says where the cluster's continuous backup is stored, and for which key it is encrypted.
type Backup struct {
	// Location is an absolute directory or s3://BUCKET/PREFIX.
	Location string `json:"location"`
	// Recipient is the public key for which the backup is encrypted. Dir.Init sets it.
	Recipient string `json:"recipient"`
	// S3 is nil if the backup goes to a directory.
	S3 *S3 `json:"s3,omitempty"`
}

// S3 says how the machines reach a bucket.
type S3 struct {
	Endpoint string `json:"endpoint"`
	Region   string `json:"region,omitempty"`
	// Addressing is the value of --s3-addressing.
	Addressing string `json:"addressing,omitempty"`
	// CA holds, in PEM, the CA certificates that are trusted instead of the system's.
	CA string `json:"ca,omitempty"`
	// These are the credentials for S3. If they are empty, each machine authenticates with its own IAM role.
	AccessKeyID     string `json:"access_key_id,omitempty"`
	SecretAccessKey string `json:"secret_access_key,omitempty"`
}

var (
	// systemdSyntax matches the characters that have a special meaning in a systemd unit file, such as spaces,
	// quotes, $ and %.
	systemdSyntax = regexp.MustCompile("[\\s\\pC\"'`\\\\$%]")
	// unquotable matches the characters that a single-quoted value in backup.env cannot hold: unprintable characters,
	// and the quote itself.
	unquotable = regexp.MustCompile(`[\pC']`)
	// unsuitableDirs lists the directories that cannot hold a backup. The systemd unit hides some of them from the
	// backup service. The others would not survive the loss of the machine's data.
	unsuitableDirs = []string{"/home", "/root", "/run", "/tmp", "/var/tmp", "/dev", dataDir}
)

func (b *Backup) validate() error {
	if systemdSyntax.MatchString(strings.Join(b.arguments(), "")) {
		return errors.New("a systemd unit cannot pass on the backup's location, endpoint or region: write them without spaces, quotes, \\, $ and %")
	}
	if b.S3 != nil {
		if unquotable.MatchString(b.S3.AccessKeyID + b.S3.SecretAccessKey) {
			return errors.New("AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY has a quote or a control character, such as the end of a line: remove it")
		}
		return nil
	}
	if !filepath.IsAbs(b.Location) || b.Location == "/" {
		return fmt.Errorf("--backup %q: give s3://BUCKET/PREFIX, or the absolute path of a directory such as /mnt/backups/miruvor", b.Location)
	}
	for _, dir := range unsuitableDirs {
		if strings.HasPrefix(b.Location+"/", dir+"/") {
			return fmt.Errorf("--backup %s: the service cannot keep a backup below %s: choose a directory such as /mnt/backups/miruvor", b.Location, dir)
		}
	}
	return nil
}

// These are the values of Machine.Backup. The main machine runs the continuous backup. The spare machine can take
// over if the main machine fails.
const (
	backupMain  = "main"
	backupSpare = "spare"
)

// placeBackup chooses one machine for the main backup process, and another for the spare process. It keeps any
// earlier choice. The candidates are the machines with a placement driver, in the order of the drivers' names.
func (p *Plan) placeBackup() {
	for _, role := range []string{backupMain, backupSpare} {
		free := slices.DeleteFunc(p.drivers(), func(m Machine) bool { return m.Backup != "" })
		if len(free) == 0 || slices.ContainsFunc(p.Machines, func(m Machine) bool { return m.Backup == role }) {
			continue
		}
		first := slices.MinFunc(free, func(a, b Machine) int { return cmp.Compare(a.Driver, b.Driver) })
		p.Machines[slices.Index(p.Machines, first)].Backup = role
	}
}

// RunsOn reports whether m runs a backup process. A backup to S3 runs on a main machine and on a spare machine. A
// backup to a directory runs only on the main machine. On another machine, the same path might lead to a different
// directory.
func (b *Backup) RunsOn(m Machine) bool {
	return b != nil && (m.Backup == backupMain || (m.Backup == backupSpare && b.S3 != nil))
}

// arguments returns the arguments for `miructl backup follow`.
func (b *Backup) arguments() []string {
	args := []string{b.Location, "--users", "--recipient=" + b.Recipient}
	if b.S3 == nil {
		return args
	}
	if b.S3.Endpoint != "" {
		args = append(args, "--s3-endpoint="+b.S3.Endpoint)
	}
	if b.S3.Region != "" {
		args = append(args, "--s3-region="+b.S3.Region)
	}
	if b.S3.Addressing != "" {
		args = append(args, "--s3-addressing="+b.S3.Addressing)
	}
	if b.S3.CA != "" {
		args = append(args, "--s3-ca="+s3CAFile)
	}
	if b.S3.AccessKeyID == "" {
		args = append(args, "--s3-instance-role")
	}
	return args
}

// environment returns the text of the environment file that miruvor-backup.service reads.
func (b *Backup) environment() string {
	text := "MIRUVOR_BACKUP=" + strings.Join(b.arguments(), " ") + "\n"
	if b.S3 != nil && b.S3.AccessKeyID != "" {
		text += fmt.Sprintf("AWS_ACCESS_KEY_ID='%s'\nAWS_SECRET_ACCESS_KEY='%s'\n", b.S3.AccessKeyID, b.S3.SecretAccessKey)
	}
	return text
}

// dropIn returns the systemd drop-in that lets the backup service write to its directory.
func (b *Backup) dropIn() string {
	return fmt.Sprintf("[Unit]\nRequiresMountsFor=%s\n\n[Service]\nReadWritePaths=%[1]s\n", b.Location)
}
