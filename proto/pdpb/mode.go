package pdpb

// The modes of a cluster, as in ObservedMode and ClusterStatusResponse.
const (
	ModeReadWrite = "read-write"
	ModeReadOnly  = "read-only"
	ModeStandby   = "standby"
)
