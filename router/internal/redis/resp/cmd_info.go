package resp

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// serverCommands report on this router.
func serverCommands() []command {
	return []command{
		commandCommand(), configCommand(), aclCommand(),
		{
			Row: commands.Row{
				Name: "info", Arity: -1, Flags: "loading stale", Categories: "dangerous",
				Tips:  "nondeterministic_output request_policy:all_shards response_policy:special",
				Group: "server", Since: "1.0.0", Complexity: "O(1)", Summary: "Get the state of this router",
			},
			local: runInfo,
		},
		{
			Row: commands.Row{
				Name: "time", Arity: 1, Flags: "loading stale fast", Tips: "nondeterministic_output",
				Group: "server", Since: "2.6.0", Complexity: "O(1)", Summary: "Get the router's time",
			},
			local: runTime,
		},
		{
			Row: commands.Row{
				Name: "wait", Arity: 3, Categories: "connection", Tips: "request_policy:all_shards response_policy:agg_min",
				Group: "generic", Since: "3.0.0", Complexity: "O(1)", Summary: "Get the number of replicas guaranteed to hold acknowledged writes",
			},
			local: runWait,
		},
	}
}

func runTime(_ *conn, w *wire.Writer, _ [][]byte) {
	now := time.Now().UnixMicro()
	w.Array(2)
	w.Text(itoa(now / 1e6))
	w.Text(itoa(now % 1e6))
}

// runWait serves WAIT. It returns at once, because a majority of replicas already has every acknowledged write. The
// reply is the size of that majority, minus one for the leader.
func runWait(c *conn, w *wire.Writer, args [][]byte) {
	if _, ok := wire.ParseInt(args[1]); !ok {
		w.Fail(commands.ErrNotInteger)
		return
	}
	switch ms, ok := wire.ParseInt(args[2]); {
	case !ok:
		w.Fail("ERR timeout is not an integer or out of range")
	case ms < 0:
		w.Fail("ERR timeout is negative")
	default:
		w.Int(int64(c.server.config.Store.Status().Copies / 2))
	}
}

// section is a part of INFO.
type section struct {
	name string
	rows func(*Server) []string // returns the fields as a flat list: name, value, name, value, ...
	// ownRows, if set, replaces the function "rows" for a client in a namespace. Such a client must not learn what
	// the clients of other namespaces do.
	ownRows func(*conn) []string
	// visibleRows, if set, returns the section's fields for the given connection. It takes precedence over the two
	// functions above. The argument "named" is true if the client has named the sections that it wants, as in "INFO
	// keyspace".
	visibleRows func(c *conn, named bool) []string
	notDefault  bool
}

var sections = []section{
	{name: "Server", visibleRows: (*conn).infoServer},
	{name: "Clients", rows: (*Server).infoClients, ownRows: (*conn).infoOwnClients},
	{name: "Memory", visibleRows: (*conn).infoMemory},
	{name: "Persistence", rows: (*Server).infoPersistence},
	{name: "Stats", visibleRows: (*conn).infoStats},
	{name: "Replication", visibleRows: (*conn).infoReplication},
	{name: "CPU", rows: (*Server).infoCPU},
	{name: "Commandstats", visibleRows: (*conn).infoCommandStats, notDefault: true},
	{name: "Errorstats", visibleRows: (*conn).infoErrorStats},
	{name: "Cluster", visibleRows: (*conn).infoCluster},
	{name: "Miruvor", visibleRows: (*conn).infoMiruvor},
	{name: "Keyspace", visibleRows: (*conn).infoKeyspace},
}

func runInfo(c *conn, w *wire.Writer, args [][]byte) {
	wanted := func(name string) bool {
		return slices.ContainsFunc(args[1:], func(a []byte) bool { return bytes.EqualFold(a, []byte(name)) })
	}
	everything := wanted("all") || wanted("everything")
	byDefault := len(args) == 1 || wanted("default")
	var b strings.Builder
	for _, s := range sections {
		if !everything && !wanted(s.name) && (!byDefault || s.notDefault) {
			continue
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString("# " + s.name + "\r\n")
		rows := s.rowsFor(c, len(args) > 1)
		for i := 0; i < len(rows); i += 2 {
			b.WriteString(rows[i] + ":" + rows[i+1] + "\r\n")
		}
	}
	w.Verbatim(b.String())
}

func (s section) rowsFor(c *conn, named bool) []string {
	if s.visibleRows != nil {
		return s.visibleRows(c, named)
	}
	if s.ownRows != nil && !c.namespace.IsRoot() {
		return s.ownRows(c)
	}
	return s.rows(c.server)
}

func (c *conn) infoOwnClients() []string {
	connected, blocked, tracking := c.server.conns.countIn(c.namespace.ID)
	return []string{
		"connected_clients", itoa(connected), "maxclients", itoa(int64(c.server.config.MaxClients)),
		"blocked_clients", itoa(blocked), "tracking_clients", itoa(tracking),
	}
}

func (c *conn) infoServer(_ bool) []string {
	s := c.server
	_, port, _ := net.SplitHostPort(c.net.LocalAddr().String())
	up := int64(time.Since(s.started).Seconds())
	return []string{
		"redis_version", redisVersion, "redis_mode", c.redisMode(), "server_name", "miruvor", "miruvor_version", s.config.Version,
		"os", runtime.GOOS + " " + runtime.GOARCH, "arch_bits", itoa(strconv.IntSize),
		"go_version", runtime.Version(), "process_id", itoa(int64(os.Getpid())),
		"run_id", s.runID, "tcp_port", cmp.Or(port, "0"),
		"server_time_usec", itoa(time.Now().UnixMicro()), "uptime_in_seconds", itoa(up), "uptime_in_days", itoa(up / 86400),
	}
}

// newRunID returns the 40 hex digits by which clients notice a restart.
func newRunID() string {
	var id [20]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

func (s *Server) infoClients() []string {
	return []string{
		"connected_clients", itoa(int64(s.Clients())), "maxclients", itoa(int64(s.config.MaxClients)),
		"blocked_clients", itoa(s.waits.blocked.Load()), "total_blocking_keys", itoa(s.waits.countKeys()),
		"tracking_clients", itoa(int64(s.tracking.Stats().Clients)),
	}
}

// infoPersistence returns the Persistence section of INFO. Clients poll this section until "loading" is 0, and use
// loading_eta_seconds as the delay before the next poll.
func (s *Server) infoPersistence() []string {
	rows := []string{"loading", "0"}
	if !s.config.Store.Ready() {
		rows = []string{"loading", "1", "loading_eta_seconds", "1"}
	}
	return append(rows, "rdb_bgsave_in_progress", "0", "aof_enabled", "1", "aof_rewrite_in_progress", "0", "aof_rewrite_scheduled", "0")
}

func (c *conn) infoStats(named bool) []string {
	if c.namespace.IsRoot() {
		return slices.Concat(c.server.infoRouterStats(), c.infoTraffic())
	}
	return slices.Concat(c.infoOwnStats(), c.infoTraffic(), c.infoRemovals(named))
}

func (s *Server) infoRouterStats() []string {
	topics := func(kind pubsub.Kind) string { return itoa(int64(s.config.Mesh.Hub().Topics(kind))) }
	tracked := s.tracking.Stats()
	return []string{
		"tracking_total_keys", itoa(int64(tracked.Keys)), "tracking_total_items", itoa(int64(tracked.Entries)),
		"tracking_total_prefixes", itoa(int64(tracked.Prefixes)),
		"pubsub_channels", topics(pubsub.Channel), "pubsub_patterns", topics(pubsub.Pattern), "pubsubshard_channels", topics(pubsub.ShardChannel),
		"total_connections_received", itoa(s.stats.accepted.Load()), "rejected_connections", itoa(s.stats.rejected.Load()),
		"total_commands_processed", itoa(s.stats.commands.Load()), "total_error_replies", itoa(s.stats.failed.Load()),
		"total_net_input_bytes", itoa(s.stats.bytesIn.Load()), "total_net_output_bytes", itoa(s.stats.bytesOut.Load()),
		"evicted_keys", "0", "scan_cursors", itoa(int64(s.cursors.count())), "scan_cursors_unknown", itoa(s.stats.cursorsLost.Load()),
	}
}

func (s *Server) infoCPU() []string {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return nil
	}
	seconds := func(t syscall.Timeval) string { return fmt.Sprintf("%.6f", float64(t.Nano())/1e9) }
	return []string{"used_cpu_sys", seconds(u.Stime), "used_cpu_user", seconds(u.Utime)}
}

func (c *conn) infoMiruvor(_ bool) []string {
	st, pipelines := c.server.config.Store.Status(), PipelinesConcurrent
	if c.batch.order.on {
		pipelines = PipelinesOrdered
	}
	return []string{
		"namespace", c.namespace.Name, "pipelines", pipelines,
		"shards", itoa(int64(st.Shards)), "shards_with_leader", itoa(int64(st.ShardsWithLeader)), "copies", itoa(int64(st.Copies)),
		"routes_version", itoa(int64(st.RoutesVersion)), "routes_age_ms", itoa(st.RoutesAge.Milliseconds()),
		"inflight_requests", itoa(st.Inflight), "access_age_ms", itoa(c.server.config.Guard.Age().Milliseconds()),
	}
}
