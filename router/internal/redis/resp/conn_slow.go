package resp

import (
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/loadpb"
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

// endReply records the whole time of a call: its wait for a quota, and that for its own responses.
func (b *batch) endReply(c *call, refs []ref, took time.Duration) {
	var key []byte
	if c.delay != nil {
		key, took = c.delay.key, took+c.delay.took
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
