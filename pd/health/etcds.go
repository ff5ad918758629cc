package health

import (
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// etcdsWhere lists the etcds whose state meets a condition. The state is nil if no router has reported one.
func etcdsWhere(namespaces cluster.NamespaceFacts, holds func(*pdpb.EtcdState) bool) (found []*pdpb.Namespace) {
	for _, n := range namespaces.Records {
		if n.Etcd && !n.Removing && holds(namespaces.Usage[n.Id].GetEtcd()) {
			found = append(found, n)
		}
	}
	return found
}

// EtcdIssues reports the etcds that have lost their head, or whose trimming falls behind. It is not for a standby, whose
// records are those of its primary, and are incomplete while it loads them.
func EtcdIssues(in cluster.Inspector) (all []Issue) {
	namespaces := in.Namespaces()
	if lost := etcdsWhere(namespaces, (*pdpb.EtcdState).GetHeadLost); len(lost) > 0 {
		issue := issuef("the etcd in namespace %s refuses all calls, because the record with its revision is missing or damaged%s", lost[0].Name, andMore(lost)).
			do("restore it with `miructl backup restore --namespace %[1]s --replace`, or remove it with `miructl namespace rm %[1]s`", lost[0].Name)
		issue.Kind = pdpb.FindingEtcdHeadLost
		all = append(all, issue)
	}
	lagOf := func(s *pdpb.EtcdState) time.Duration { return time.Duration(s.GetTrimLagMs()) * time.Millisecond }
	if behind := etcdsWhere(namespaces, func(s *pdpb.EtcdState) bool { return lagOf(s) >= trimLagReported }); len(behind) > 0 {
		n := behind[0]
		issue := issuef("the etcd in namespace %s keeps growing, because the removal of its old history is %s behind%s",
			n.Name, phrase.Duration(lagOf(namespaces.Usage[n.Id].Etcd)), andMore(behind)).
			do("resolve any other issue of its shard or of the clocks; if there is none, limit its clients with `miructl quota set --namespace %s --requests N`",
				n.Name)
		issue.Kind = pdpb.FindingEtcdTrimLag
		all = append(all, issue)
	}
	return all
}

// noticeEtcdDurability tells those who come from etcd that the fast mode is weaker. A change that is under way has its own
// issue.
func (c *check) noticeEtcdDurability() []Issue {
	etcds := etcdsWhere(c.in.Namespaces(), func(*pdpb.EtcdState) bool { return true })
	if len(etcds) == 0 || c.in.Durability().Plan.GetTarget().SurvivesPowerFailure() {
		return nil
	}
	issue := issuef("namespace %s%s is less durable than etcd: in the fast mode, a power failure can lose its latest writes", etcds[0].Name, andMore(etcds)).
		do("for etcd's durability, run `miructl cluster durability default`")
	issue.Kind, issue.Notice = pdpb.NoticeEtcdDurability, true
	return []Issue{issue}
}
