package pdpb

// Two messages keep their released names on the wire. Go code uses these clearer aliases.
type (
	// AdminRequest is an administrator's request to change a shard.
	AdminRequest = Wish
	// SchedulerRecord holds the placement settings and the pending requests, in etcd.
	SchedulerRecord = Steering
)
