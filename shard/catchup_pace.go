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
	// losingWindows counts the consecutive measuring windows in which the follower received entries but could not
	// outpace the writers. Either its lag hardly shrank, or it shrank only while writes were throttled.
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
	// To catch up, the follower must receive entries faster than clients write them. Count the consecutive measuring
	// windows in which it does not, or in which writes are already throttled. After paceAfterWindows such windows,
	// throttle the writes.
	//
	// Throttling would not help a follower that receives almost nothing, so that case resets the count. Such a
	// follower may be down, or busy with a snapshot.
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

func (u *CatchUps) countWritten(entries []raftpb.Entry) {
	for _, c := range u.all {
		c.pace.wrote(raftlog.Slice{Entries: entries}.Bytes())
	}
}

// WritesMustWait reports whether the shard's writes have exceeded the rate limit that is imposed to let a lagging
// follower catch up.
func (u *CatchUps) WritesMustWait() bool {
	return slices.ContainsFunc(u.all, func(c *catchUp) bool { return c.pace.debtBytes > c.pace.bytesPerTick })
}
