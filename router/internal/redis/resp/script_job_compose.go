package resp

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// composingJob is a job as the functions of composed commands see it. It implements commands.Job.
type composingJob struct{ job *job }

func (k composingJob) Tx() *optimistic.Tx    { return k.job.tx }
func (k composingJob) Caller() *guard.Caller { return k.job.conn.caller }
func (k composingJob) OnTrial() bool         { return k.job.onTrial }
func (k composingJob) ChargeRequests(n int)  { k.job.unpaid += n }
func (k composingJob) NoteLimit(text string) { k.job.limits.note(text) }
func (k composingJob) Hold(bytes int) error  { return k.job.hold(bytes) }
func (k composingJob) Held() int             { return k.job.held }
func (k composingJob) ReleaseTo(held int)    { k.job.releaseTo(held) }

func (k composingJob) Permit(name string, req commands.KeyRequest) string {
	return k.job.permit(name, req)
}

func (k composingJob) Do(req commands.KeyRequest) (*kvpb.Response, error) { return k.job.do(&req) }

func (k composingJob) Pace(bytes int) error {
	j := k.job
	j.moved += bytes
	j.unpaced += opBytes + bytes
	if j.unpaced < paceBytes {
		return nil
	}
	j.unpaced = 0
	return j.tx.Pace(nil)
}

// CheckTime is the only bound on the work of a command that repeats a large key, for which its round waits.
func (k composingJob) CheckTime(name string, began time.Time) error {
	if limit := k.job.conn.server.config.RunTime; time.Since(began) > limit {
		return script.Error(fmt.Sprintf("ERR '%s' exceeded the time limit of %v; nothing was written: use fewer or smaller keys", name, limit))
	}
	return context.Cause(k.job.ctx)
}
