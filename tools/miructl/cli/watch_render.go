package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
)

// render formats the cluster's status as text for a window of the given width. A width of 0 means no limit. The
// health issues come first, so that they are visible in a window with few lines.
func (s *frame) render(shards bool, width int) string {
	if s.err != nil {
		return wrap(fmt.Sprintf("%s  %v\n", s.at.Format(time.TimeOnly), s.err), width)
	}
	var out strings.Builder
	v := s.view()
	c := v.Cluster
	fmt.Fprintf(&out, "%s  cluster %s: %s\n", s.at.Format(time.TimeOnly), c.Cluster, c.Phase)
	fmt.Fprintf(&out, "%d of %s up, %d of %s led, %d fully replicated\n\n",
		c.StoresUp, plural.Of(c.StoresTotal, "store"), c.ShardsWithLeader, plural.Of(c.ShardsTotal, "shard"), c.ShardsFullyReplicated)
	c.showIssues(&out)
	fmt.Fprintf(&out, "\n%s\n\n%s", s.renderStores(v.Stores, width), renderOperators(v.Operators, width))
	if shards {
		fmt.Fprintln(&out)
		shardsView{v.Shards}.show(&out)
	}
	return wrap(out.String(), width)
}

// renderStores renders the table of stores. If the table is too wide, it first shortens the bars that show the
// numbers of replicas, and then drops the addresses.
func (s *frame) renderStores(stores []storeView, width int) string {
	stores = slices.DeleteFunc(slices.Clone(stores), func(store storeView) bool {
		return store.State == adminview.StateText(metapb.StoreState_STORE_STATE_REMOVED)
	})
	for _, bar := range []uint32{20, 8, 0} {
		if t := s.storeTable(stores, bar, true); fits(t, width) {
			return t
		}
	}
	return s.storeTable(stores, 0, false)
}

// storeTable renders the table of stores, with a bar chart of their replica counts. The second argument is the length
// of the longest bar, in characters.
func (s *frame) storeTable(stores []storeView, bar uint32, addresses bool) string {
	traffic := map[uint64]adminview.Traffic{}
	for _, t := range s.hot.Stores {
		traffic[t.ID] = t
	}
	most := uint32(1)
	for _, store := range stores {
		most = max(most, store.Replicas)
	}
	var rows []table.Row
	for _, store := range stores {
		if !addresses {
			store.Addr = ""
		}
		t := traffic[store.ID]
		rows = append(rows, table.Row{
			store.ID, store.Addr, store.State, store.Replicas, strings.Repeat("#", int(store.Replicas*bar/most)),
			store.Leaders, rate(t.Reads), rate(t.Writes), bytesText(store.AvailableBytes),
		})
	}
	t := newGrid(table.Row{"store", "addr", "state", "replicas", "", "leaders", "reads/s", "writes/s", "free"}, rows,
		"store", "replicas", "leaders", "reads/s", "writes/s", "free")
	t.Style().Box.PaddingRight = "  "
	t.SuppressEmptyColumns()
	return t.Render()
}

// renderOperators renders the table of operations. If the table is too wide, each running operation gets a line of
// text instead.
func renderOperators(v operatorsView, width int) string {
	var out strings.Builder
	v.show(&out)
	if fits(out.String(), width) || len(v.Running) == 0 {
		return out.String()
	}
	out.Reset()
	for _, op := range v.Running {
		fmt.Fprintln(&out, operatorView(op).progress())
	}
	if len(v.Requests)+len(v.Drains) > 0 {
		operatorsView{Requests: v.Requests, Drains: v.Drains}.show(&out)
	}
	return out.String()
}

func fits(lines string, width int) bool { return width == 0 || text.LongestLineLen(lines) <= width }

// wrap breaks long lines between words and indents the continuations. It also escapes control characters, because the
// screen of `miructl watch` bypasses the writer that escapes all other output.
func wrap(all string, width int) string {
	const indent = "  "
	lines := strings.Split(escapeControls(all), "\n")
	for i, line := range lines {
		if !fits(line, width) {
			lines[i] = strings.ReplaceAll(text.WrapSoft(line, max(1, width-len(indent))), "\n", "\n"+indent)
		}
	}
	return strings.Join(lines, "\n")
}
