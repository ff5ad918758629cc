package daemon

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// startPacer lets the heap grow by at least headroomBytes between collections. By Go's
// own rule, which larger heaps still follow, a router with 5 MiB of live data collects
// several times a second.
func startPacer(headroomBytes uint64) {
	if headroomBytes == 0 || os.Getenv("GOGC") != "" {
		return
	}
	p := &pacer{headroomBytes: headroomBytes, percent: defaultPercent, alive: []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"},
	}}
	p.adjust()
}

const defaultPercent = 100

// pacer sets GOGC after each collection. It is unreachable, so each collection runs its
// finalizer, which registers itself again.
type pacer struct {
	headroomBytes uint64
	percent       int
	alive         []metrics.Sample
}

func (p *pacer) adjust() {
	metrics.Read(p.alive)
	var alive uint64 // GOGC is a percentage of this sum
	for _, s := range p.alive {
		alive += s.Value.Uint64()
	}
	target := percentFor(p.headroomBytes, alive)
	// Setting it stops the world for a moment.
	if tenth := p.percent / 10; target < p.percent-tenth || target > p.percent+tenth {
		p.percent = target
		debug.SetGCPercent(target)
	}
	runtime.SetFinalizer(p, (*pacer).adjust)
}

// percentFor is the GOGC that lets headroomBytes pile up.
func percentFor(headroomBytes, aliveBytes uint64) int {
	const least = 4 << 20 // Go's smallest heap goal, which GOGC scales too
	return max(defaultPercent, int(100*headroomBytes/max(aliveBytes, least)))
}
