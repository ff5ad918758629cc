package resp

// The errors of connections. Those of data commands are in package commands.
const (
	errMaxClients = "ERR max number of clients reached"
	errNoCluster  = "ERR This instance has cluster support disabled"
	errLoading    = "LOADING this router has no routes yet: is a placement driver running?"
)
