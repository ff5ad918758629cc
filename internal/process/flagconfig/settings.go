package flagconfig

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Settings holds, by name, the flags that all daemons of one kind should have in common. A daemon reports them to the
// placement driver, so that miructl can compare daemons, and configure a new machine like the others.
//
// A flag with its default value is left out. The exception is an optional port, which always appears as "off",
// HOST:PORT, or :PORT for the machine's own address.
type Settings map[string]string

// individualFlags are not [Settings]. Any other flag is, so a new flag is compared unless it is listed here.
var individualFlags = slices.Concat(
	// Identity, addresses and files.
	strings.Fields(`name label addr advertise-addr advertise-peer-addr metrics-addr etcd-client-addr etcd-peer-addr etcd-endpoints
		pd initial-cluster join data-dir raft-log-dir pid-file router-config tls-ca tls-cert tls-key`),
	// The size of the machine.
	strings.Fields("memory cores workers max-replicas block-cache-bytes hot-bytes log-retain-bytes memtable-bytes"),
	// The creation of a cluster.
	strings.Fields("admin-password-file initial-stores shards raft-log reads-lease wal-sync wal-sync-interval"),
	// The repair of one daemon.
	strings.Fields("alone copied-raft-log no-compactions restore-as"),
)

var (
	settingName = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	// plainValue excludes a URL with credentials or a query.
	plainValue = regexp.MustCompile(`^[\pL\w ./:,=$*+\[\]-]*$`)
)

const (
	// maxValueBytes keeps a report within the placement driver's limit.
	maxValueBytes = 256
	portOff       = "off"
)

// Settings returns the daemon's settings. Call it after Load, and before anything derives a flag's value from
// another. A value that is long or may hold a secret is replaced with a short hash.
func (l *Loader) Settings() Settings {
	all := Settings{}
	for _, f := range l.keys() {
		value := f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			value = strings.Join(slices.Sorted(slices.Values(list.GetSlice())), ",")
		}
		switch {
		case slices.Contains(individualFlags, f.Name):
		case IsPort(f.Name):
			all[f.Name] = withoutOwnHost(value)
		case !f.Changed, f.Value.String() == f.DefValue:
		case CanCopy(f.Name, value) && redact(f, value) == value:
			all[f.Name] = value
		default:
			all[f.Name] = fmt.Sprintf("(hidden %.2x)", sha256.Sum256([]byte(redact(f, value))))
		}
	}
	return all
}

func withoutOwnHost(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return portOff
	}
	if ip := net.ParseIP(host); ip.IsLoopback() || ip.IsUnspecified() || host == "localhost" {
		return addr
	}
	return ":" + port
}

// IsPort reports whether one of the [Settings] is an optional port.
func IsPort(name string) bool { return strings.HasSuffix(name, "-addr") }

// CanCopy reports whether one of the [Settings] can be written to another daemon's configuration. A hidden value
// cannot.
func CanCopy(name, value string) bool {
	return settingName.MatchString(name) && !slices.Contains(individualFlags, name) && len(value) <= maxValueBytes && plainValue.MatchString(value)
}

// Effect describes a setting, in words that are equal for daemons that behave alike. Of a port or an audit log it
// says only whether there is one, because daemons on one machine cannot share them.
func (s Settings) Effect(name string) string {
	switch value, set := s[name]; {
	case !set:
		return "not set"
	case IsPort(name) && value == portOff:
		return portOff
	case IsPort(name), name == "audit-log":
		return "set"
	default:
		return fmt.Sprintf("%q", value)
	}
}

type settingsKey struct{}

// WithSettings attaches a daemon's settings to its context.
func WithSettings(ctx context.Context, s Settings) context.Context {
	return context.WithValue(ctx, settingsKey{}, s)
}

// SettingsFrom returns what WithSettings has attached to ctx, or nil.
func SettingsFrom(ctx context.Context) Settings {
	s, _ := ctx.Value(settingsKey{}).(Settings)
	return s
}
