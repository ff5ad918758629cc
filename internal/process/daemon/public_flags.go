package daemon

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// The HTTP page /flags shows a flag's value only if one of these lists allows it. The page must reveal no secret,
// because it needs no authentication and is included in bug reports.
//
// Paths are not shown. A user might mistakenly pass a password where the path of a password file is expected.
var (
	// publicTypes lists the flag types whose values are safe to show. These types hold no free text, so they cannot
	// contain a secret.
	publicTypes = strings.Fields("bool duration float64 int int32 int64 size uint uint32 uint64")
	// publicChoices are the flags that accept only a few fixed words or a duration, and so cannot hold a secret.
	publicChoices = strings.Fields(`copied-raft-log durability log-format log-level raft-log redis-multi-key redis-notify-keyspace-events
		redis-pipelines tls-client-auth wal-sync wal-sync-interval`)
	// publicAddresses lists the flags that hold addresses. The public page /flags shows such a value only if it
	// matches plainAddresses. A URL does not match, because it could contain a password.
	publicAddresses = strings.Fields(`addr advertise-addr advertise-peer-addr etcd-addr etcd-client-addr etcd-peer-addr http-addr initial-cluster
		join metrics-addr name pd redis-addr sentinel-addr sentinel-master-addr sentinel-replica-addr`)
	// plainAddresses matches a list of host:port addresses. It does not match a URL, whose credentials, path or query
	// could hold a secret.
	plainAddresses = regexp.MustCompile(`^[\w.:,=\[\] -]*$`)
)

// publicFlags returns the JSON of the page /flags. It maps flag names to values, in the two groups "set" and
// "default".
func publicFlags(flags *pflag.FlagSet) string {
	page := map[string]map[string]string{"set": {}, "default": {}}
	flags.VisitAll(func(f *pflag.Flag) {
		group := "default"
		if f.Changed {
			group = "set"
		}
		page[group][f.Name] = publicValue(f)
	})
	text, _ := json.MarshalIndent(page, "", "  ") // cannot fail for strings
	return string(text)
}

func publicValue(f *pflag.Flag) string {
	switch value := f.Value.String(); {
	case value == "", value == "[]", slices.Contains(publicTypes, f.Value.Type()), slices.Contains(publicChoices, f.Name),
		slices.Contains(publicAddresses, f.Name) && plainAddresses.MatchString(value):
		return value
	default:
		return "(hidden)"
	}
}
