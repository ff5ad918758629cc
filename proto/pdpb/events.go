package pdpb

// These are the values of Event.Type.
const (
	EventIssue     = "issue"
	EventNotice    = "notice"
	EventOperation = "operation"
	EventChange    = "change"
	EventElection  = "election"
)

// These are the values of Event.Kind for an [EventChange].
const (
	ChangeOfSetting = "setting"
	ChangeOfQuota   = "quota"
	ChangeOfStore   = "store"
)
