package resp

// These are error replies about the connection or the server. The package "commands" has those about data.
const (
	errNoCluster = "ERR This instance has cluster support disabled"
	errLoading   = "LOADING this router has no routes yet: is a placement driver running?"
)
