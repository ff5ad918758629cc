package resp

import (
	"github.com/miruvor/miruvor/router/resp/commands"
)

// commandPlan is a command that is ready to join a batch.
type commandPlan struct {
	requests []commands.KeyRequest
	job      *job      // if set, it runs in place of the only request
	group    *keyGroup // if set, the requests take effect together
	reply    commands.Reply
}

// batchRequest is one request of a commandPlan.
type batchRequest struct {
	commands.KeyRequest
	job   *job
	group *keyGroup
}

func (p *commandPlan) request(i int) batchRequest { return batchRequest{p.requests[i], p.job, p.group} }
