package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// QuotaChanges describes the quotas that differ between two access policies, one line each. It says nothing else about
// users and namespaces, so monitors may read it.
func QuotaChanges(from, to *pdpb.AccessPolicy) (lines []string) {
	compare := func(owner string, old, next *pdpb.Quota) {
		if proto.Equal(old, next) {
			return
		}
		if was, is := describeLimits(old), describeLimits(next); was != is {
			lines = append(lines, fmt.Sprintf("the quota of %s is now %s (was %s)", owner, is, was))
		}
	}
	compare("the cluster", from.Quota, to.Quota)
	for _, n := range to.Namespaces {
		compare("namespace "+n.Name, Find(from.Namespaces, n.Name).GetQuota(), n.Quota)
	}
	for _, u := range to.Users {
		compare("user "+u.Name, Find(from.Users, u.Name).GetQuota(), u.Quota)
	}
	return lines
}

// describeLimits is like describeQuota, without the limits that are not set.
func describeLimits(q *pdpb.Quota) string {
	limits := slices.DeleteFunc(strings.Fields(describeQuota(q)), func(limit string) bool { return strings.HasSuffix(limit, "=0") })
	return cmp.Or(strings.Join(limits, " "), "unlimited")
}
