package shard

import "testing"

// paced runs windows in which a follower receives, and writers offer, some bytes per tick. It
// returns the bytes per tick that were written in the last window.
func paced(u *CatchUps, windows, received, offered int) int {
	const writeBytes = 1 << 10
	p, written := &u.all[0].pace, 0
	for range windows {
		written = 0
		for range paceWindowTicks {
			for n := 0; n < offered && !u.WritesMustWait(); n += writeBytes {
				p.wrote(writeBytes)
				written += writeBytes
			}
			p.receivedBytes += received
			p.tick()
		}
	}
	return written / paceWindowTicks
}

func TestWritersAreSlowedOnlyForAFollowerThatReceivesWithoutGaining(t *testing.T) {
	const kib, offered = 1 << 10, 200 << 10
	u := &CatchUps{all: []*catchUp{{}}}
	for _, step := range []struct {
		name                    string
		windows, received, want int
	}{
		{"it gains", 10, 300 * kib, offered},
		{"it loses for a short time", paceAfterWindows, 100 * kib, offered},
		{"it goes on losing", 10, 100 * kib, 50 * kib},
		{"it is very slow", 3, 20 * kib, minPaceBytesPerTick},
		{"it hardly works", 5, kib, offered},
		{"it is down", 2, 0, offered},
	} {
		if got := paced(u, step.windows, step.received, offered); got != step.want {
			t.Errorf("%s: %d bytes per tick were written, want %d", step.name, got, step.want)
		}
	}
}
