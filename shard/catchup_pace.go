package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftlog"
)

// pace slows the writers of a shard if a follower receives entries but does not get closer to the end of the log
// (R44). Otherwise the shard would lack a replica for as long as the load lasts.
type pace struct {
	// These fields count the bytes that the follower has received, and the bytes that were appended to the log, in
	// the current measuring window. A window lasts paceWindowTicks ticks.
	receivedBytes, writtenBytes int
	windowTicks                 int
	// losingWindows counts the consecutive measuring windows in which the follower received entries, but hardly got
	// closer to the end of the log, or did so only while the writers were slowed.
	losingWindows int

	// bytesPerTick is the rate to which the shard's writers are limited. It is zero while they are not slowed.
	bytesPerTick int
	// debtBytes is what the writers have written beyond the rate bytesPerTick.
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
	// Slowing the writers would not help a follower that receives almost no entries, for example because it is down
	// or busy with a snapshot.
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

// WritesMustWait reports that the writers have used up the rate which lets a follower catch up.
func (u *CatchUps) WritesMustWait() bool {
	return slices.ContainsFunc(u.all, func(c *catchUp) bool { return c.pace.debtBytes > c.pace.bytesPerTick })
}
