package resp

import (
	"errors"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

// These are error replies about the connection or the server. The package "commands" has those about data.
const errNoCluster = "ERR This instance has cluster support disabled"

var (
	errLoading = errors.New("LOADING this router has no routes yet: is a placement driver running?")
	errNoAuth  = errors.New(commands.ErrNoAuth)
)
