package health

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAFullNamespaceIsANoticeAndNoIssue(t *testing.T) {
	w := formed(t)
	w.SetNamespaces(&pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 7, Quota: &pdpb.Quota{StorageBytes: 100}}}})
	w.attach(&pdpb.RouterState{Namespaces: []*pdpb.NamespaceUsage{{Id: 7, Counted: true, StorageBytes: 100}}})
	w.wantsKinds()
	if notices := w.status().Notices; len(notices) != 1 || notices[0].Kind != pdpb.NoticeNamespaceFull {
		t.Errorf("the notices are %v", notices)
	}
}
