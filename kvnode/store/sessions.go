package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

func sessionOf(s *kvpb.Session) command.Session {
	if s.GetClient() == 0 {
		return command.Session{}
	}
	return command.Session{
		Client: s.Client, Sequence: s.Sequence, AnsweredBelow: s.AnsweredBelow, FirstSent: s.FirstSentMs,
	}
}

// checkStamp refuses a write if its send time, Session.FirstSentMs, is too far from the leader's clock. The shard
// relies on that time to recognize retries (R36). The check runs before the write is proposed.
func (h *replicaHandle) checkStamp(r *Request) *kvpb.ErrorDetail {
	s := r.Call.Session
	if s.GetClient() == 0 || !h.raft.Leads() {
		return nil
	}
	now := h.raft.Now()
	if s.FirstSentMs <= now+maxAhead && s.FirstSentMs+fsm.SessionRetention/2 >= now {
		return nil
	}
	if h.raft.AgreedTime() == 0 {
		return r.store.timeUnknown(h)
	}
	d := refused(kvpb.Reason_REASON_CLOCK_SKEW, h.shard,
		"the write was first sent at %d, and it is %d now on store %v: compare the clocks", s.FirstSentMs, now, r.store.config.Store)
	d.NowMs = now
	return d
}
