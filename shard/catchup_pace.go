package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftlog"
)

// pace throttles the writes to a shard if a lagging follower receives entries but does not get closer to the end of
// the log (R44). Without throttling, the follower would not catch up while the load lasts, and the shard would be
// short of one up-to-date replica.
type pace struct {
	// These fields count the bytes that the follower has received, and the bytes that were appended to the log, in
	// the current measuring window. A window lasts paceWindowTicks ticks.
	receivedBytes, writtenBytes int
	windowTicks                 int
	// losingWindows counts the consecutive windows in which the follower was too slow to catch up unaided. In such a
	// window it receives entries, but its lag hardly shrinks, or shrinks only while client writes are throttled.
	losingWindows int

	// bytesPerTick is the rate to which the shard's writers are limited. It is zero while they are not slowed.
	bytesPerTick int
	// debtBytes is the number of bytes written to the shard in excess of the rate limit, bytesPerTick.
	debtBytes int
}

func (p *pace) slows() bool { return p.bytesPerTick > 0 }

func (p *pace) wrote(bytes int) {
	p.writtenBytes += bytes
	if p.slows() {
		p.debtBytes += bytes
	}
}

func (p *pace) tick() {
	p.debtBytes = max(0, p.debtBytes-p.bytesPerTick)
	p.windowTicks++
	if p.windowTicks < paceWindowTicks {
		return
	}
	next := pace{}
	// Throttle client writes if the follower has not gained on the leader for paceAfterWindows measuring windows in a
	// row. Once throttling has begun, it continues even if the follower gains.
	//
	// Throttling would not help a follower that receives almost nothing, for example because it is down or busy with
	// a snapshot. That case resets the count.
	receives := p.receivedBytes > minPaceBytesPerTick*paceWindowTicks
	gains := p.writtenBytes < p.receivedBytes-p.receivedBytes/10
	if receives && (p.slows() || !gains) {
		next.losingWindows = p.losingWindows + 1
	}
	if next.losingWindows >= paceAfterWindows {
		next.bytesPerTick = max(p.receivedBytes/2/paceWindowTicks, minPaceBytesPerTick)
		next.debtBytes = p.debtBytes
	}
	*p = next
}

func (u *CatchUps) countWritten(entries []*raftpb.Entry) {
	for _, c := range u.all {
		c.pace.wrote(raftlog.Slice{Entries: entries}.Bytes())
	}
}

// WritesMustWait reports whether the shard's writes have exceeded the rate limit that is imposed to let a lagging
// follower catch up.
func (u *CatchUps) WritesMustWait() bool {
	return slices.ContainsFunc(u.all, func(c *catchUp) bool { return c.pace.debtBytes > c.pace.bytesPerTick })
}
