package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newWatch(e *env) *cobra.Command {
	var interval time.Duration
	c := &cobra.Command{
		Use: "watch", Short: "Show stores, shards, traffic and operations, live",
		Long: `Show the cluster live: stores, shards by leader, traffic, running operations and
issues. q quits, s shows the shards, the arrow keys scroll. If the output is not a
terminal, or with -o json or yaml, the cluster is shown once.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if interval < 100*time.Millisecond {
				return exit.Misuse(fmt.Errorf("--interval %v: at least 100ms", interval))
			}
			out, live := terminalOf(cmd.OutOrStdout())
			if e.output != outputTable || !live {
				seen := e.look(cmd.Context(), nil)
				if seen.err != nil {
					return seen.err
				}
				view := seen.view()
				return e.show(cmd, view, func(w io.Writer) { fmt.Fprint(w, seen.render(true, 0)) })
			}
			if _, err := e.Credentials(); err != nil { // Ask for any password now, before the live view takes over the terminal.
				return err
			}
			screen := &watchScreen{env: e, ctx: cmd.Context(), interval: interval}
			_, err := tea.NewProgram(screen, tea.WithContext(cmd.Context()),
				tea.WithInput(cmd.InOrStdin()), tea.WithOutput(out)).Run()
			return err
		},
	}
	c.Flags().DurationVar(&interval, "interval", time.Second, "refresh interval")
	return c
}

// watchScreen is the live view of `miructl watch`. The library Bubbletea calls its methods from one goroutine.
type watchScreen struct {
	env      *env
	ctx      context.Context
	interval time.Duration

	seen          *frame
	shards        bool
	width, height int // the size of the window, or 0 if it is not known
	top           int // the scroll position: the index of the first visible line
}

// Init starts the first query of the cluster's state. The terminal UI library calls it once.
func (s *watchScreen) Init() tea.Cmd { return s.look }

func (s *watchScreen) look() tea.Msg { return s.env.look(s.ctx, s.seen) }

// Update handles one event of the terminal UI: a resize, a key press, newly fetched cluster state, or the refresh
// timer.
func (s *watchScreen) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		s.width, s.height = msg.Width, msg.Height
	case tea.KeyPressMsg:
		switch msg.String() {
		case "q", "ctrl+c", "esc":
			return s, tea.Quit
		case "s":
			s.shards = !s.shards
		case "down", "j":
			s.top++
		case "up", "k":
			s.top--
		}
	case *frame:
		s.seen = msg
		return s, tea.Tick(s.interval, func(time.Time) tea.Msg { return watchTick{} })
	case watchTick:
		return s, s.look
	}
	return s, nil
}

type watchTick struct{}

// View renders the current state as a full-screen view.
func (s *watchScreen) View() tea.View {
	view := tea.NewView(s.text())
	view.AltScreen = true
	return view
}

func (s *watchScreen) text() string {
	if s.seen == nil {
		return "asking the placement driver ...\n"
	}
	lines := strings.Split(strings.TrimRight(s.seen.render(s.shards, s.width), "\n"), "\n")
	room, keys := len(lines), "q ends, s shows the shards"
	if s.height > 1 {
		room = min(room, s.height-1)
	}
	s.top = max(0, min(s.top, len(lines)-room))
	if room < len(lines) {
		keys += fmt.Sprintf(", arrows scroll (lines %d-%d of %d)", s.top+1, s.top+room, len(lines))
	}
	return strings.Join(lines[s.top:s.top+room], "\n") + "\n" + keys
}

// frame is the cluster's status as `miructl watch` has fetched it for one refresh of the screen.
type frame struct {
	at     time.Time
	status *pdpb.ClusterStatusResponse
	stores []*pdpb.StoreStatus
	shards []*pdpb.ShardStatus
	ops    *pdpb.ListOperatorsResponse
	hot    hotView
	err    error
}

// look fetches the cluster's status for one refresh of `miructl watch`. It computes the traffic rates by comparing
// with "before", the result of the previous call.
func (e *env) look(ctx context.Context, before *frame) *frame {
	s := &frame{at: time.Now()}
	s.err = e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		stores, err := pd.ListStores(ctx)
		if err != nil {
			return e.Explain(err)
		}
		shards, err := pd.ListShards(ctx)
		if err != nil {
			return e.Explain(err)
		}
		if s.status, err = pd.ClusterStatus(ctx); err != nil {
			return e.Explain(err)
		}
		if s.ops, err = pd.Placement().ListOperators(ctx, 0); err != nil {
			return e.Explain(err)
		}
		s.stores, s.shards = stores.Stores, shards.Shards
		return nil
	})
	if before != nil && before.err == nil && s.err == nil {
		s.hot = viewHot(before.shards, s.shards, s.at.Sub(before.at), len(s.shards))
	}
	return s
}

type watchView struct {
	Cluster   clusterView   `json:"cluster"`
	Stores    []storeView   `json:"stores"`
	Shards    []shardView   `json:"shards"`
	Operators operatorsView `json:"operators"`
}

func (s *frame) view() watchView {
	v := watchView{Cluster: viewCluster(s.status), Stores: []storeView{}, Shards: viewShards(s.shards).Shards, Operators: viewOperators(s.ops)}
	for _, store := range s.stores {
		v.Stores = append(v.Stores, viewStore(store))
	}
	return v
}
