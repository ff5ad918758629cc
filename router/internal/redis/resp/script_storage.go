package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// jobStorage charges the writes of a job to the quotas of storage, because the runner commits them as
// the router. It does so after each run, where a refusal leaves nothing half done.
type jobStorage struct {
	growth      guard.Growth // of the current run
	reservation *guard.Reservation
}

func (s *jobStorage) add(caller *guard.Caller, req *commands.KeyRequest, response *kvpb.Response) {
	if caller.LimitsStorage() {
		s.growth.Add(req.Request, req.Move)
		s.growth.AddDeliveries(req.Request, response)
	}
}

func (s *jobStorage) reserve(caller *guard.Caller, wait *guard.Wait) error {
	var d *kvpb.ErrorDetail
	s.reservation, d = caller.Reserve("commit", &s.growth, wait)
	if d != nil {
		return script.Error(commands.TextOf(d))
	}
	return nil
}

// settle follows a run that has been committed or dropped.
func (s *jobStorage) settle() {
	s.reservation.Settle()
	*s = jobStorage{}
}
