package health

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestALongFreezeNamesItsUserAndIsAnIssueOnceOthersHaveWaited(t *testing.T) {
	w := formed(t)
	w.reportTxns(&pdpb.TxnReport{Freeze: &pdpb.FreezeReport{User: "ann", AgeMs: 4000}})
	w.wantsPart(w.status().Notices, "a Redis script of user ann has frozen the expiry of its keys in shard 1 for 4 s")
	w.wants(len(w.status().Findings), 0)

	w.reportTxns(&pdpb.TxnReport{Freeze: &pdpb.FreezeReport{User: "ann", Namespace: "shop", HeldOthers: true}})
	w.wantsPart(w.status().Findings, "Redis scripts of user ann in namespace shop have frozen")

	w.reportTxns(nil)
	w.wants(len(w.check().findFreezes()), 0)
}
