// Package location interprets the labels that say where a store or a router runs, such as zone=a. The placement driver
// moves leaders by them, and a router chooses the replica for a stale read.
package location

import "github.com/miruvor/miruvor/proto/metapb"

// DefaultDomains returns the default of the setting placement.labels: the names of the failure domains, widest first.
func DefaultDomains() []string { return []string{"zone", "rack", "host"} }

// OfStore merges the labels from a store's --label flags with those that an administrator has set, which take
// precedence. An empty value removes a label.
func OfStore(s *metapb.Store) map[string]string {
	all := make(map[string]string, len(s.Labels)+len(s.GivenLabels))
	for _, from := range []map[string]string{s.Labels, s.GivenLabels} {
		for name, value := range from {
			if value == "" {
				delete(all, name)
			} else {
				all[name] = value
			}
		}
	}
	return all
}

// Compare returns the smallest failure domain that two sets of labels share, and whether any label differs. The domains
// count from 1, and 0 means none. Compare goes from the widest domain to the smallest, and skips labels that either set
// lacks. It stops at the first difference, because racks in two different zones may have the same name.
func Compare(a, b map[string]string, domains []string) (shared int, differ bool) {
	for i, name := range domains {
		switch ours, theirs := a[name], b[name]; {
		case ours == "" || theirs == "":
		case ours != theirs:
			return shared, true
		default:
			shared = i + 1
		}
	}
	return shared, false
}
