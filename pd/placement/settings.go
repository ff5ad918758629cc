package placement

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/input"
)

// Names of the settings that decide which failures a shard survives.
const (
	ReplicasSetting  = "placement.replicas"
	LabelsSetting    = "placement.labels"
	IsolationSetting = "placement.isolation"
)

// TxnSyncSetting names a setting that an administrator must confirm to turn off.
const TxnSyncSetting = "txn.sync"

const replicasHint = "give an odd number from 1 to 7"

var (
	errUnknown    = errors.New("this release has no such setting")
	errNotOnOrOff = errors.New("give on or off")
)

// Setting describes a setting that users can read and change by name. Each setting maps to one field of Rules.
type Setting struct {
	Name, About string
	field       func(*Rules) any
}

// inverted maps an on/off setting to a field with the opposite meaning, such as txn.sync to Rules.TxnSyncOff. Such
// fields are negated so that their zero value gives the default, "on".
type inverted struct{ off *bool }

// orOff is a waiting time that may be "off", which stands for [input.MaxSpan].
type orOff struct{ *time.Duration }

// Settings lists the rules that can be set.
func Settings() []Setting {
	return []Setting{
		{ReplicasSetting, "target number of voters per shard", func(r *Rules) any { return &r.Replicas }},
		{LabelsSetting, "labels that name a store's failure domains, the widest first", func(r *Rules) any { return &r.Labels }},
		{IsolationSetting, "label that no two replicas of a shard may share; empty: none", func(r *Rules) any { return &r.Isolation }},
		{"placement.disk-stop", "fraction of disk use above which replicas leave a store, and none arrive", func(r *Rules) any { return &r.DiskStop }},
		{"placement.store-replicas", "maximum replicas per store", func(r *Rules) any { return &r.StoreReplicas }},
		{"limit.store-incoming", "maximum concurrent snapshots to a store", func(r *Rules) any { return &r.StoreIncoming }},
		{"limit.store-outgoing", "maximum concurrent snapshots from a store", func(r *Rules) any { return &r.StoreOutgoing }},
		{"limit.store-transfers", "maximum concurrent leader transfers to or from a store", func(r *Rules) any { return &r.StoreTransfers }},
		{"limit.operators", "maximum concurrent operations", func(r *Rules) any { return &r.Operations }},
		{"store.disconnected-after", "silence after which a store counts as disconnected", func(r *Rules) any { return &r.DisconnectedAfter }},
		{"store.down-after", "silence after which a store counts as down and is rebuilt elsewhere", func(r *Rules) any { return &r.DownAfter }},
		{"replica.dead-after", "how long a replica may be missing on a connected store before it is replaced", func(r *Rules) any { return &r.DeadAfter }},
		{"hot.share", "multiple of the mean traffic from which a store is hot", func(r *Rules) any { return &r.HotShare }},
		{"hot.floor", "request units per second below which nothing is hot", func(r *Rules) any { return &r.HotFloor }},
		{"verify.interval", "time after which the replicas of a shard are read and compared again", func(r *Rules) any { return &r.VerifyInterval }},
		{"level.raise-after", "time after the last start of a process, or exit of an old one, until the feature level is raised; or off", func(r *Rules) any {
			return orOff{&r.RaiseAfter}
		}},
		{TxnSyncSetting, "whether transactions over several shards stay whole through a power failure: on or off", func(r *Rules) any {
			return inverted{&r.TxnSyncOff}
		}},
		{"split.auto", "whether shards split by themselves: on or off", func(r *Rules) any { return inverted{&r.SplitAutoOff} }},
		{"split.bytes", "size above which a shard splits", func(r *Rules) any { return &r.SplitBytes }},
		{
			"split.spread-bytes", "size from which a shard splits if there are fewer than four per store, and from which namespaces are separated",
			func(r *Rules) any { return &r.SplitSpreadBytes },
		},
		{
			"split.spread-rate",
			"request units per second from which a shard splits if there are fewer than four per store; namespaces are separated from a tenth of it",
			func(r *Rules) any { return &r.SplitSpreadRate },
		},
		{"split.max-replicas", "replicas per store at which automatic splits stop", func(r *Rules) any { return &r.SplitMaxReplicas }},
		{"split.window", "how long load must last, and stores be steady, before an automatic split", func(r *Rules) any { return &r.SplitWindow }},
	}
}

// Value formats the setting's value in the syntax in which users set it.
func (s Setting) Value(r Rules) string {
	switch v := s.field(&r).(type) {
	case *int:
		return strconv.Itoa(*v)
	case inverted:
		return onOrOff(!*v.off)
	case *uint64:
		return exactSize(*v)
	case *float64:
		return strconv.FormatFloat(*v, 'g', -1, 64)
	case *time.Duration:
		return v.String()
	case orOff:
		if *v.Duration >= input.MaxSpan {
			return "off"
		}
		return v.String()
	case *[]string:
		return strings.Join(*v, ",")
	case *string:
		return *v
	}
	panic(fmt.Sprintf("placement: the setting %s has a type that cannot be set", s.Name))
}

func onOrOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// exactSize formats a size in the largest unit that needs no rounding, such as "2GiB" or "1536MiB".
func exactSize(bytes uint64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for bytes > 0 && bytes%1024 == 0 && len(units) > 1 {
		bytes, units = bytes/1024, units[1:]
	}
	return strconv.FormatUint(bytes, 10) + units[0]
}

// RulesOf builds Rules from the stored settings, and uses defaults for the missing ones.
//
// It skips any setting that is unknown, malformed or in conflict with others, and returns the reason in "ignored". A
// newer release may have written such a setting. The other settings still apply. Discarding them too could lower the
// replica count, and so delete replicas.
func RulesOf(values map[string]string) (r Rules, ignored map[string]error) {
	r, ignored = Rules{}.WithDefaults(), map[string]error{}
	for name := range values {
		ignored[name] = errUnknown
	}
	// Repeat until no more settings are accepted, because settings depend on each other. For example, a long
	// store.disconnected-after is invalid until a longer store.down-after has been applied.
	for accepted := true; accepted; {
		accepted = false
		for _, s := range Settings() {
			if ignored[s.Name] == nil {
				continue
			}
			next, err := s.apply(r, values[s.Name])
			if err != nil {
				ignored[s.Name] = err
				continue
			}
			r, accepted = next, true
			delete(ignored, s.Name)
		}
	}
	return r, ignored
}

// Change returns a copy of the stored settings with one setting changed. An empty value removes that setting. The
// change can succeed even if other stored settings are invalid.
func Change(stored map[string]string, name, value string) (map[string]string, error) {
	next := map[string]string{}
	maps.Copy(next, stored)
	removes := value == ""
	if removes {
		delete(next, name)
	}
	s, known := Lookup(name)
	switch {
	case !known && removes && stored[name] != "":
		return next, nil
	case !known:
		return nil, fmt.Errorf("there is no setting %q: `miructl config get` lists them", name)
	case removes:
		value = s.Value(Rules{}.WithDefaults())
	}
	rules, _ := RulesOf(stored)
	rules, err := s.apply(rules, value)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be %q: %w", name, value, err)
	}
	// Refuse to set an even number of replicas. This check is not in Validate, which also runs on stored settings: a
	// cluster that already uses an even number must be able to keep it.
	if n := rules.Replicas; name == ReplicasSetting && n%2 == 0 {
		return nil, fmt.Errorf("%s cannot be %q: %s; give %d or %d", name, value, EvenReplicas(n), n-1, n+1)
	}
	if !removes {
		next[name] = value
	}
	return next, nil
}

// EvenReplicas explains what is wrong with an even number of replicas.
func EvenReplicas(n int) string {
	return fmt.Sprintf("a majority of %d is %d, so %d replicas survive no more failures than %d", n, n/2+1, n, n-1)
}

// Lookup finds a setting by its name.
func Lookup(name string) (Setting, bool) {
	for _, s := range Settings() {
		if s.Name == name {
			return s, true
		}
	}
	return Setting{}, false
}

// apply parses a new value for this setting, such as "on" or "30s", and returns the rules with that value. It fails
// if the value is malformed, or if the resulting rules are invalid.
func (s Setting) apply(r Rules, value string) (_ Rules, err error) {
	var hint string
	switch v := s.field(&r).(type) {
	case *int:
		*v, err = strconv.Atoi(value)
		hint = "a whole number"
	case inverted:
		if value != "on" && value != "off" {
			return r, errNotOnOrOff
		}
		*v.off = value == "off"
	case *uint64:
		*v, err = input.Size(value)
		hint = "a size"
	case *float64:
		*v, err = strconv.ParseFloat(value, 64)
		hint = "a number"
	case *time.Duration:
		*v, err = parseDuration(value)
		hint = "a duration with its unit"
	case orOff:
		*v.Duration = input.MaxSpan
		if value != "off" {
			*v.Duration, err = parseDuration(value)
		}
		hint = "off or a duration with its unit"
	case *[]string:
		*v = strings.FieldsFunc(value, func(c rune) bool { return c == ',' || c == ' ' })
	case *string:
		*v = value
	}
	switch {
	case err == nil:
		return r, r.Validate()
	case s.Name == ReplicasSetting:
		return r, errors.New(replicasHint)
	}
	return r, fmt.Errorf("give %s, such as %s", hint, s.Value(Rules{}.WithDefaults()))
}

// parseDuration accepts Go's syntax, and that of [input.Span].
func parseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	return input.Span(text)
}
