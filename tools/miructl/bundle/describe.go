package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

// Description is a machine's report on what is installed there.
type Description struct {
	// Cluster, Host and Revisions are the values from the last `cluster install` on the machine. They are empty if
	// that command has never run there.
	Cluster   string    `json:"cluster"`
	Host      string    `json:"host"`
	Revisions Revisions `json:"revisions,omitempty"`
	// HasHost is true if the address in the field Host still belongs to this machine.
	HasHost bool `json:"has_host"`
	// HasDriver is true if `cluster install` has started a placement driver on the machine.
	HasDriver bool      `json:"has_driver"`
	Mode      ModeState `json:"mode"`
	// Installing is true while an installation runs, which may change the other fields at any moment.
	Installing bool `json:"installing,omitempty"`
	// Empty is true if the machine has neither had a bundle nor holds a store's data.
	Empty bool `json:"empty,omitempty"`
	// BackupFlags is the machine's value for the [Handover]. It is nil if that is unknown.
	BackupFlags []string `json:"backup_flags,omitzero"`
	// LacksBackup is true if Query.BackupDir is missing or empty.
	LacksBackup bool `json:"lacks_backup,omitempty"`
	// Setup holds the machine's settings. They include secrets, so Describe fills the field in only on request.
	Setup *Setup `json:"setup,omitempty"`
}

// Setup holds the settings in a machine's files, from which `cluster adopt` rebuilds cluster.json. It has no private
// key.
type Setup struct {
	// Host is the host name or IP address that the daemons advertise.
	Host   string `json:"host"`
	Driver string `json:"driver,omitempty"`
	// Members is the placement driver's setting initial-cluster.
	Members    []string `json:"members,omitempty"`
	Creation   Creation `json:"creation"`
	MasterPort bool     `json:"master_port,omitempty"`
	RouterZone bool     `json:"router_zone,omitempty"`
	// Etcd is the last bundle's Plan.Etcd. A port that an administrator has added stays an edit of that machine.
	Etcd        string  `json:"etcd,omitempty"`
	Certificate string  `json:"certificate"`
	Access      Access  `json:"access"`
	Backup      *Backup `json:"backup,omitempty"`
}

// Query asks for the optional parts of a [Description].
type Query struct {
	// Setup asks for the [Setup]. It is then an error if a plan cannot express the machine's configuration.
	Setup bool
	// BackupDir is a directory in which to look for a backup.
	BackupDir string
}

// Describe reports what is installed on the machine, and changes nothing.
func (t *Target) Describe(ctx context.Context, q Query) (Description, error) {
	held, lockErr := lock(t.Root + configDir)
	if lockErr == nil {
		held.Close()
	}
	r, err := t.readRecord(recordFile)
	d := Description{Cluster: r.Cluster, Host: r.Host, Revisions: r.Revisions, HasHost: r.Host != "" && t.Has(ctx, r.Host) == nil}
	d.HasDriver = slices.Contains(r.Started, driverUnit)
	d.Mode = t.describeMode(ctx, r)
	d.Installing, d.Empty, d.BackupFlags = errors.Is(lockErr, errLocked), t.isEmpty(), t.backupFlags()
	d.LacksBackup = q.BackupDir != "" && t.lacksBackup(q.BackupDir)
	if err == nil && q.Setup {
		d.Setup, err = t.readSetup(ctx, r)
	}
	return d, err
}

func (t *Target) readSetup(ctx context.Context, r record) (*Setup, error) {
	config, err := t.readConfig()
	if err := cmp.Or(t.checkVariables(), err); err != nil {
		return nil, err
	}
	active, err := t.active(ctx, driverUnit, backupUnit)
	if err != nil {
		return nil, err
	}
	runs := func(unit string) bool { return t.Systemctl == nil || slices.Contains(union(active, r.Started), unit) }
	store, pd := config.Section("kvnode"), config.Section("pd")
	s := &Setup{Etcd: r.Etcd, Access: Access{Endpoints: store.List("pd")}}
	if s.Host, err = ParseHost(hostOf(advertised(store))); err != nil {
		return nil, fmt.Errorf("%s is not that of a machine in a cluster: its store has the address %q", configFile, advertised(store))
	}
	s.MasterPort = strings.HasSuffix(config.Section("router").Text("sentinel-master-addr"), ":7406")
	s.RouterZone = slices.Contains(config.Section("router").Keys(), "label")
	m := Machine{Host: s.Host}
	err = errors.Join(checkLayout(config, "kvnode", m.StoreAddr()), checkLayout(config, "router", m.RouterAddr()))
	if file := store.Text(routerConfigKey); file != "" && file != configFile {
		err = errors.Join(err, fmt.Errorf("kvnode needs %s: %s", routerConfigKey, configFile))
	}
	if len(pd.Keys()) > 0 && runs(driverUnit) {
		s.Driver, s.Members = pd.Text("name"), pd.List("initial-cluster")
		s.Creation = Creation{Durability: pd.Text("durability"), RaftLog: pd.Text("raft-log"), ReadsLease: pd.Text("reads-lease") == "true"}
		err = errors.Join(err, checkLayout(config, "pd", m.DriverAddr()))
		if peer := pd.Text("etcd-peer-addr"); s.Driver == "" || (peer != "" && !strings.HasSuffix(peer, ":7512")) || len(pd.List("etcd-endpoints")) > 0 {
			err = errors.Join(err, errors.New("pd needs a name, and the embedded etcd with its default ports"))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("a plan cannot describe this machine yet. Change %s, and restart the daemons:\n%w", configFile, err)
	}
	// Parse and re-encode the machine's certificate and the CA certificates, instead of copying their files. A file
	// might also contain a private key, which must not be passed on.
	s.Certificate, s.Access.CA = string(authority.Encode(t.certificates(nodeCertFile)...)), string(authority.Encode(t.certificates(caFile)...))
	// If the password file cannot be read, leave the password empty. The administrator can supply it to `cluster
	// adopt`.
	s.Access.Password, _ = access.ReadSecretFile(t.Root + passwordFile)
	if runs(backupUnit) {
		s.Backup, err = t.readBackup()
	}
	return s, err
}

func advertised(daemon yamledit.Mapping) string {
	return cmp.Or(daemon.Text("advertise-addr"), daemon.Text("addr"))
}

// checkLayout checks that a daemon has the address and the TLS settings that `cluster install` would configure. The
// error lists each setting that differs.
func checkLayout(config *yamledit.File, daemon, addr string) (err error) {
	section := config.Section(daemon)
	if advertised(section) != addr {
		err = fmt.Errorf("%s needs addr or advertise-addr: %s", daemon, addr)
	}
	want := map[string]string{"tls-ca": caFile, "tls-cert": nodeCertFile, "tls-key": nodeKeyFile}
	if daemon != "kvnode" {
		want["tls-client-auth"] = "optional"
	}
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if cmp.Or(section.Text(key), config.Text(key)) != want[key] {
			err = errors.Join(err, fmt.Errorf("%s needs %s: %s", daemon, key, want[key]))
		}
	}
	return err
}

// readBackup reads the backup's settings from backup.env. It returns nil if that file is missing.
func (t *Target) readBackup() (*Backup, error) {
	text, err := t.read(backupEnvFile)
	if text == "" {
		return nil, err
	}
	env := parseBackupEnv(text)
	b := &Backup{Location: env.value(locationSetting)}
	if strings.HasPrefix(b.Location, "s3://") {
		b.S3 = &S3{
			Endpoint:    cmp.Or(env.value("--s3-endpoint"), env.value("AWS_ENDPOINT_URL_S3"), env.value("AWS_ENDPOINT_URL")),
			Region:      cmp.Or(env.value("--s3-region"), env.value("AWS_REGION")),
			Addressing:  cmp.Or(env.value("--s3-addressing"), env.value("MIRUVOR_S3_ADDRESSING")),
			AccessKeyID: env.value("AWS_ACCESS_KEY_ID"), SecretAccessKey: env.value("AWS_SECRET_ACCESS_KEY"),
		}
		if path := cmp.Or(env.value("--s3-ca"), env.value("AWS_CA_BUNDLE")); path != "" {
			b.S3.CA, err = t.read(path)
		}
		if b.S3.AccessKeyID == "" && env.values["--s3-instance-role"] == nil {
			err = errors.New("a plan needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in this file, or --s3-instance-role")
		}
	}
	if err := cmp.Or(err, b.validate()); err != nil {
		return nil, fmt.Errorf("%s: %w", backupEnvFile, err)
	}
	return b, nil
}
