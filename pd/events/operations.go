package events

import (
	"fmt"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// BeginOperation records that an operation runs, unless that is known. The operations of one scheduler share an event,
// so that a rebalance takes one line. A split has an event of its own, and so has an operation that an administrator
// has requested.
func (l *Log) BeginOperation(op *pdpb.Operator, requested bool, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running[op.Number] != nil {
		return
	}
	subject := ""
	if requested || len(op.Children) > 0 {
		subject = fmt.Sprint(op.Number)
	}
	e := l.entryFor(pdpb.EventOperation, identityOf(pdpb.EventOperation+" "+op.By, subject), now)
	if e == nil {
		return
	}
	// A split outlasts the leader that began it, and that leader has counted it.
	if counted := e.Event.Count > 0 && e.lasts() && op.BeganMs < l.loadedAt.UnixMilli(); !counted {
		e.begin()
	}
	e.inherited = false
	e.operations++
	e.Event.BeganMs = min(e.Event.BeganMs, op.BeganMs)
	e.Event.Kind, e.Event.What, e.Event.Shard = op.By, shorten(describe(op)), op.Shard
	if l.running == nil {
		l.running = map[uint64]*entry{}
	}
	l.running[op.Number] = e
}

// EndOperation records the end of an operation, if it was known to run. The failure is empty if it has completed.
func (l *Log) EndOperation(number uint64, failure string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.running[number]
	if e == nil {
		return
	}
	delete(l.running, number)
	if failure != "" {
		e.Event.Failed++
		e.Event.Failure, e.unsaved = shorten(failure), true
	}
	e.operations--
	if e.operations == 0 {
		e.end(now)
	}
}

func describe(op *pdpb.Operator) string {
	var effect string
	switch change := adminview.OperationOf(op).Change(); change.Kind {
	case "split":
		effect = "split into " + op.To
	case "move":
		effect = fmt.Sprintf("replica from store %d to %d", change.From, change.To)
	case "add":
		effect = fmt.Sprintf("new replica on store %d", change.To)
	case "remove":
		effect = fmt.Sprintf("replica off store %d", change.From)
	case "transfer":
		effect = fmt.Sprintf("leader to store %d", change.To)
	default:
		effect = fmt.Sprintf("members from %s to %s", op.From, op.To)
	}
	return fmt.Sprintf("shard %d: %s (%s)", op.Shard, effect, strings.TrimSpace(op.Why))
}
