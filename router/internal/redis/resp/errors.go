package resp

// The errors of connections. Those of data commands are in package commands.
const (
	errNoCluster = "ERR This instance has cluster support disabled"
	errLoading   = "LOADING this router has no routes yet: is a placement driver running?"
)
