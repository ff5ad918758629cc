package pdpb

// These aliases give two protobuf messages clearer names in Go. The messages cannot be renamed, because they are part
// of a released protocol.
type (
	// AdminRequest is an administrator's request to change a shard.
	AdminRequest = Wish
	// SchedulerRecord is the record in etcd that holds the placement settings and the pending requests of
	// administrators.
	SchedulerRecord = Steering
)
