package schedule

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

// Preview is the forecast for a command that changes a store. It leaves out the schedulers that follow the traffic, and
// lets paused ones run, because pauses end. For the same reason it begins with a [calm] cluster.
type Preview struct {
	// start is the cluster when the running operations have finished, and end when ops have too.
	start, end Input
	ops        []*operation.Operation
	cut        bool
	paused     []string
}

// NewPreview makes the forecast for a cluster. Input.Controller is ignored.
func NewPreview(in Input, running []*operation.Operation) Preview {
	isPaused := in.Paused
	in.Paused = func(name string) bool {
		return !slices.Contains([]string{"repair", drainScheduler, leadersScheduler, balanceScheduler}, name)
	}
	p := Preview{start: calm(finish(in, running))}
	p.ops, p.end, p.cut = forecast(p.start, 1+maxPreviewVisits/max(1, len(in.Survey.Shards)))
	for _, op := range p.ops {
		if isPaused != nil && isPaused(op.By) && !slices.Contains(p.paused, op.By) {
			p.paused = append(p.paused, op.By)
		}
	}
	return p
}

// Moves says how many replicas would move, and what each store would gain or lose. The argument is the preview without
// the command.
func (p Preview) Moves(without Preview) []string {
	summary := p.copied() + " would move"
	if slices.ContainsFunc(without.ops, (*operation.Operation).Moves) {
		summary += "; without this change, " + without.copied()
	}
	lines := []string{summary}
	if p.cut {
		lines = append(lines, "the forecast was cut short, so these figures cover only the first moves")
	}
	before, after := Accounts(p.start), Accounts(p.end)
	for at := range after {
		if change := describeChange(&before[at], &after[at]); change != "" {
			lines = append(lines, fmt.Sprintf("store %v would %s", p.end.Survey.Stores[at].ID, change))
		}
	}
	return lines
}

// copied describes the replicas that the operations create, such as "3 replicas (45 MiB)".
func (p Preview) copied() string {
	replicas, bytes := 0, uint64(0)
	for _, op := range p.ops {
		for _, store := range op.To.Voters {
			if !op.From.Has(store) {
				replicas++
				bytes += op.Bytes
			}
		}
	}
	text := fmt.Sprintf("%s (%s)", plural.Of(replicas, "replica"), humanize.IBytes(bytes))
	switch {
	case p.cut:
		return "at least " + text
	case replicas == 0:
		return "no replica"
	}
	return text
}

// describeChange returns a text such as "gain 1 leader; lose 2 replicas, 30 MiB", or "" if nothing changes.
func describeChange(before, after *placement.Account) string {
	var parts []string
	if gains := surplus(after, before); gains != "" {
		parts = append(parts, "gain "+gains)
	}
	if losses := surplus(before, after); losses != "" {
		parts = append(parts, "lose "+losses)
	}
	return strings.Join(parts, "; ")
}

// surplus lists what the first account has more of than the second.
func surplus(a, b *placement.Account) string {
	var items []string
	if a.Replicas > b.Replicas {
		items = append(items, plural.Of(a.Replicas-b.Replicas, "replica"))
	}
	if a.Bytes > b.Bytes {
		items = append(items, humanize.IBytes(uint64(a.Bytes-b.Bytes)))
	}
	if a.Leaders > b.Leaders {
		items = append(items, plural.Of(a.Leaders-b.Leaders, "leader"))
	}
	return strings.Join(items, ", ")
}

// Warnings says what the schedulers would leave undone, in the words of cluster health.
func (p Preview) Warnings() []string {
	var lines []string
	for _, name := range p.paused {
		lines = append(lines, fmt.Sprintf("warning: the scheduler %s is paused, and its moves wait until it is resumed", name))
	}
	issues := slices.Concat(open(p.end).findUnplaceable(), findUnisolated(p.end))
	for _, stuck := range tryToEmptyAll(p.end) {
		issues = append(issues, stuck.Issue())
	}
	for _, issue := range issues {
		lines = append(lines, "warning: "+issue.What)
	}
	for at, account := range Accounts(p.end) {
		if store := &p.end.Survey.Stores[at]; store.KeptFromLeading() && account.Leaders > 0 && !p.cut {
			lines = append(lines, fmt.Sprintf("warning: store %v goes on leading %s that no other store can lead at present",
				store.ID, plural.Of(account.Leaders, "shard")))
		}
	}
	return lines
}

// Costs says what it would cost that fewer stores have all the shards.
func (p Preview) Costs() (lines []string) {
	for _, issue := range open(p.end).findManyShards() {
		lines = append(lines, "warning: "+issue.What, issue.Todo)
	}
	return lines
}
