package daemon

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// The page /flags needs no authentication, and goes into bug reports. So it shows only the values of the flags that
// are listed here. Flags for paths are not listed, because a user may pass a secret itself instead of its file name.
var (
	// publicTypes are the types of flags that cannot hold free text, and so no secret.
	publicTypes = strings.Fields("bool duration float64 int int32 int64 size uint uint32 uint64")
	// publicChoices are the flags that accept only a few fixed words or a duration, and so cannot hold a secret.
	publicChoices = strings.Fields(`copied-raft-log log-format log-level raft-log redis-multi-key redis-notify-keyspace-events
		redis-pipelines tls-client-auth wal-sync wal-sync-interval`)
	// publicAddresses are the flags whose values are shown if they match plainAddresses.
	publicAddresses = strings.Fields(`addr advertise-addr advertise-peer-addr etcd-client-addr etcd-peer-addr http-addr initial-cluster
		join metrics-addr name pd redis-addr sentinel-addr sentinel-master-addr sentinel-replica-addr`)
	// plainAddresses matches only addresses without the credentials, path or query of a URL.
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
