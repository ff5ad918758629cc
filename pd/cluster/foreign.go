package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// contact is a call between a store or router and a placement driver of
// different clusters.
type contact struct {
	member  string          // such as "store at 10.0.0.1:7610"
	driver  string          // address of the foreign driver; empty if the member is foreign
	cluster ident.ClusterID // the other cluster
}

// NoteForeignMember records a call from a store or router of another cluster. It
// reports whether the caller is new.
func (v *View) NoteForeignMember(member string, cluster ident.ClusterID, now time.Time) bool {
	return v.noteContact(contact{member: member, cluster: cluster}, now)
}

// NoteForeignDrivers replaces the foreign drivers that a member of this cluster
// has found among its --pd addresses.
func (v *View) NoteForeignDrivers(member string, drivers []*pdpb.ForeignDriver, now time.Time) {
	maps.DeleteFunc(v.contacts, func(c contact, _ time.Time) bool { return c.member == member && c.driver != "" })
	for _, d := range drivers {
		v.noteContact(contact{member, d.Addr, ident.ClusterID(d.Cluster)}, now)
	}
}

func (v *View) noteContact(c contact, now time.Time) (added bool) {
	maps.DeleteFunc(v.contacts, func(_ contact, at time.Time) bool { return v.contactExpired(at, now) })
	_, known := v.contacts[c]
	if !known && len(v.contacts) >= maxContacts || max(len(c.member), len(c.driver)) > maxContactText {
		return false
	}
	if v.contacts == nil {
		v.contacts = map[contact]time.Time{}
	}
	v.contacts[c] = now
	return !known
}

// contactExpired is never true in a cluster without shards: the warning about
// lost data must stay even if the old stores have been stopped.
func (v *View) contactExpired(at, now time.Time) bool {
	return v.bootstrapped && now.Sub(at) > contactShown
}

// MayHaveLostData reports whether this cluster has no shards yet and members of
// another cluster expect their placement driver here.
func (v *View) MayHaveLostData() bool {
	if v.bootstrapped {
		return false
	}
	for c := range v.contacts {
		if c.driver == "" {
			return true
		}
	}
	return false
}

// findForeign returns one issue per foreign driver, and one per cluster whose
// members call this driver.
func (v *View) findForeign(now time.Time) []Issue {
	members := map[contact][]string{}
	for c, at := range v.contacts {
		if !v.contactExpired(at, now) {
			group := contact{driver: c.driver, cluster: c.cluster}
			members[group] = append(members[group], strings.ToValidUTF8(c.member, "?"))
		}
	}
	var all []Issue
	for group, names := range members {
		all = append(all, v.describeContact(group, listMembers(names)))
	}
	slices.SortFunc(all, func(a, b Issue) int { return strings.Compare(a.What, b.What) })
	return all
}

func (v *View) describeContact(c contact, members string) Issue {
	const runbook = "docs/operations/placement-driver.md"
	switch {
	case c.driver != "":
		return issuef("the placement driver at %s belongs to another cluster, %v, and is skipped by: %s", c.driver, c.cluster, members).
			do("if it has lost its data directory, stop it and start it with an empty directory and --join (%s); otherwise remove it from --pd", runbook)
	case v.bootstrapped:
		return issuef("members of another cluster, %v, call this placement driver of cluster %v and are refused: %s", c.cluster, v.cluster, members).
			do("if this placement driver has lost its data directory, your keys are in the other cluster (%s); otherwise correct their --pd and restart them", runbook)
	}
	return issuef("this placement driver has probably lost its data directory: it has created the empty cluster %v, "+
		"but members of another cluster, %v, have called it: %s", v.cluster, c.cluster, members).
		do("let it --join the remaining placement drivers, or if most are lost, run `miructl pd recover` (%s); "+
			"keep the stores and routers running, and add new stores only if you want a new, empty cluster", runbook)
}

func listMembers(names []string) string {
	slices.Sort(names)
	if more := len(names) - maxMembersNamed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxMembersNamed], ", "), more)
	}
	return strings.Join(names, ", ")
}
