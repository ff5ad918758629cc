package admin

import (
	"cmp"
	"strconv"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// RiskOf describes a change of a setting that needs a confirmation. It returns the consequence of the change, and the
// words that the user must type to confirm it.
func RiskOf(req *pdpb.SetConfigRequest) (consequence, words string) {
	switch n, _ := strconv.Atoi(req.Value); {
	case req.Name == "placement.replicas" && n == 1:
		return "With one replica, the loss of any store loses its keys.", "keep one replica"
	case req.Name == "txn.sync" && req.Value == "off":
		return pdpb.TxnSyncConsequence, "risk half a transaction"
	case req.Name == "wal.sync" && (req.Value == "interval" || req.Value == "never"), req.Name == "raft.log" && cmp.Or(req.Value, "memory") == "memory":
		return pdpb.DurabilityConsequence, "risk losing writes"
	}
	return "", ""
}
