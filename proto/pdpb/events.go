package pdpb

// These are the values of Event.Type.
const (
	EventIssue     = "issue"
	EventNotice    = "notice"
	EventOperation = "operation"
	EventElection  = "election"
)
