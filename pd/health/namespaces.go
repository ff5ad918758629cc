package health

import (
	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// noticeNamespaces reports namespaces that are unavailable, full or being removed. These are only notices,
// because the cluster serves all other keys as usual.
func (c *check) noticeNamespaces() []Issue {
	var all []Issue
	notice := func(kind string, issue Issue) {
		issue.Kind, issue.Notice = kind, true
		all = append(all, issue)
	}
	namespaces := c.in.Namespaces()
	if namespaces.Blocked {
		notice(pdpb.NoticeKeyspacesBlocked, issuef("the cluster has only database 0 and no namespaces, because some keys have their prefixes").
			do("rename or delete these keys; `miructl namespace ls` names one"))
	}
	var removing, full []*pdpb.Namespace
	usage := namespaces.Usage
	for _, n := range namespaces.Records {
		if n.Spreading != nil && !n.Removing {
			all = append(all, spreadingIssue(n, usage[n.Id].GetSpreadRuns()))
		}
		if n.Removing {
			removing = append(removing, n)
		} else if reachedLimit(n.Quota, usage[n.Id]) != "" {
			full = append(full, n)
		}
	}
	if len(removing) > 0 {
		notice(pdpb.NoticeNamespaceRemoving, issuef("namespace %s is being removed%s", removing[0].Name, andMore(removing)).
			do("if that command has ended, run `miructl namespace rm %s` again", removing[0].Name))
	}
	if len(full) > 0 {
		n := full[0]
		notice(pdpb.NoticeNamespaceFull, issuef("namespace %s has reached its quota of %s%s", n.Name, reachedLimit(n.Quota, usage[n.Id]), andMore(full)).
			do("delete data, or raise it with `miructl quota set --namespace %s`", n.Name))
	}
	return all
}

// reachedLimit returns the quota that a namespace has reached, such as "1000 keys", or "" if there is none. Being
// full is normal for a namespace that evicts keys. Its quota is returned only if eviction cannot make room.
func reachedLimit(q *pdpb.Quota, u *pdpb.NamespaceUsage) string {
	switch {
	case access.Evicts(q) && !u.EvictionExhausted:
		return ""
	case q.GetStorageBytes() > 0 && u.StorageBytes >= q.StorageBytes:
		return humanize.IBytes(q.StorageBytes)
	case q.GetKeys() > 0 && u.Keys >= q.Keys:
		return plural.Of(q.Keys, "key")
	}
	return ""
}

func andMore(namespaces []*pdpb.Namespace) string {
	if len(namespaces) < 2 {
		return ""
	}
	return " (and " + plural.Of(len(namespaces)-1, "more namespace") + ")"
}

// findRestoring reports more than a notice, because nothing but another run ends the outage of an interrupted restore.
func (c *check) findRestoring() (all []Issue) {
	for _, n := range c.in.Namespaces().Records {
		if n.Restoring != 0 && !n.Removing {
			issue := issuef("namespace %s refuses its clients, because a restore replaces its keys", n.Name).
				do("if that `miructl backup restore --replace` has ended, run it again with the same arguments")
			issue.Kind = pdpb.FindingNamespaceRestoring
			all = append(all, issue)
		}
	}
	return all
}
