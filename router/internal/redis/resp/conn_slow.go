package resp

import (
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// quotaDelay is how long a command has waited for its storage quota before it joined a batch.
type quotaDelay struct {
	took time.Duration
	key  []byte // the command's first key, in case it is refused and has no request
}

// Blocked implements guard.Wait.Pacer.
func (d *quotaDelay) Blocked(wait func()) {
	began := time.Now()
	wait()
	d.took += time.Since(began)
}

// take returns the delay, or nil if there was none, and resets d.
func (d *quotaDelay) take() (taken *quotaDelay) {
	if d.took > 0 {
		taken = new(*d)
	}
	*d = quotaDelay{}
	return taken
}

// explain names the quota as the cause of a command's time, if it took the greater part.
func (d *quotaDelay) explain(part *load.SlowPart, whole time.Duration) {
	if part != nil && 2*d.took > whole {
		part.Store(&loadpb.SlowRequest{Outcome: "ok", Waited: &loadpb.Wait{Cause: kvpb.Wait_CAUSE_QUOTA, TookUs: d.took.Microseconds()}})
	}
}

// endReply records the whole time of a call: its wait for a quota, and that for its own responses.
func (b *batch) endReply(c *call, refs []ref, took time.Duration) {
	var key []byte
	if c.delay != nil {
		key, took = c.delay.key, took+c.delay.took
		c.delay.explain(load.SlowPartOf(b.client.Context), took)
	}
	if len(refs) > 0 {
		key = refs[0].slot.Key
	}
	if took > 0 && c.cmd != nil {
		b.slow(c.cmd, key, took)
	}
}

// recordTime passes a command to SLOWLOG and to miructl top, if it was slow. Its reply must just have been written.
func (c *conn) recordTime(cmd *command, key []byte, took time.Duration) {
	if took >= slowAfter {
		c.recordSlow(cmd, key, took)
	}
	c.reportIfSlow(cmd, key, took)
}

// noteWaitsOfJob keeps the attempts and the longest wait of a job, in case its command was slow.
func (c *conn) noteWaitsOfJob(a *eval.Activity) {
	if a.Attempts > 1 || a.Waited != nil {
		c.slowPart.Store(&loadpb.SlowRequest{Outcome: "ok", Attempts: uint32(a.Attempts), Waited: load.WaitOf(c.server.config.Guard, a.Waited)})
	}
}

// reportIfSlow is recordTime without SLOWLOG. The command's time counts as spent in the router, apart from the last
// attempt of a slow request of its own. A job has no such request, because it shares them with other jobs.
func (c *conn) reportIfSlow(cmd *command, key []byte, took time.Duration) {
	config := &c.server.config
	if config.SlowRequest <= 0 || took < config.SlowRequest {
		return
	}
	s := c.slowPart.Swap(nil)
	if s == nil {
		s = &loadpb.SlowRequest{Outcome: "ok"}
	}
	if s.Shard == 0 && len(key) > 0 {
		s.Shard = uint64(config.ShardOf(key))
	}
	if s.Outcome == "ok" || c.meter.failure == "" {
		s.Outcome = outcomeOf(c.meter.failure)
	}
	if s.Outcome != "oom" { // A quota refuses a command before its first attempt.
		s.Attempts = max(s.Attempts, 1)
	}
	s.Call, s.TookUs = cmd.Name, max(s.TookUs, took.Microseconds())
	s.RouterUs = s.TookUs - s.WireUs - s.StoreUs
	config.Recorder.AddSlow(c.caller, key, s)
}

// outcomeOf shows only the router's own error codes, because a script can make one from a value.
func outcomeOf(errorCode string) string {
	switch errorCode {
	case "":
		return "ok"
	case "UNKNOWN", "TRYAGAIN", "OOM", "NOPERM":
		return strings.ToLower(errorCode)
	}
	return "error"
}
