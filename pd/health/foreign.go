package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/pd/cluster"
)

// findForeign reports stores and routers that call a placement driver of the wrong cluster. It returns one issue for
// each foreign driver that our processes have called, and one for each foreign cluster whose processes have called
// us.
func (c *check) findForeign() (all []Issue) {
	members := map[cluster.Contact][]string{}
	for _, contact := range c.in.Contacts() {
		group := cluster.Contact{Driver: contact.Driver, Cluster: contact.Cluster}
		members[group] = append(members[group], strings.ToValidUTF8(contact.Member, "?"))
	}
	for group, names := range members {
		all = append(all, c.contactIssue(group, listMembers(names)))
	}
	slices.SortFunc(all, func(a, b Issue) int { return strings.Compare(a.What, b.What) })
	return all
}

func (c *check) contactIssue(other cluster.Contact, members string) Issue {
	const runbook = "docs/operations/placement-driver.md"
	switch {
	case other.Driver != "":
		return issuef("the placement driver at %s belongs to another cluster, %v, and is skipped by: %s", other.Driver, other.Cluster, members).
			do("if it has lost its data directory, stop it and start it with an empty directory and --join (%s); otherwise remove it from --pd", runbook)
	case c.term.Bootstrapped:
		return issuef("members of another cluster, %v, call this placement driver of cluster %v and are refused: %s", other.Cluster, c.term.Cluster, members).
			do("if this placement driver has lost its data directory, your keys are in the other cluster (%s); otherwise correct their --pd and restart them", runbook)
	}
	return issuef("this placement driver has probably lost its data directory: it has created the empty cluster %v, "+
		"but members of another cluster, %v, have called it: %s", c.term.Cluster, other.Cluster, members).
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
